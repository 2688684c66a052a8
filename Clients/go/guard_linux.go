package latchd

import "syscall"

// tellGuard neither waits nor fails. A write of the package net could raise SIGPIPE.
func tellGuard(socket, line string) {
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer syscall.Close(fd)
	if syscall.Connect(fd, &syscall.SockaddrUnix{Name: socket}) == nil {
		_ = syscall.Sendmsg(fd, []byte(line), nil, nil, syscall.MSG_NOSIGNAL)
	}
}
