package latchd

import (
	"syscall"
	"unsafe"
)

func now() instant {
	const clockBoottime = 7
	var t syscall.Timespec
	// The call neither blocks nor fails, so the scheduler need not know of it.
	_, _, _ = syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&t)), 0)
	return instant(t.Nano())
}
