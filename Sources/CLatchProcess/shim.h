// Functions that Swift cannot call by itself: variadic functions (prctl, syscall), and Linux headers that Swift's
// module of the C library leaves out. On other systems every function fails with ENOSYS.
#ifndef LATCHD_CPROCESS_SHIM_H
#define LATCHD_CPROCESS_SHIM_H

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <sys/types.h>
#include <sys/wait.h>
#include <unistd.h>

#ifdef __linux__
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <time.h>
#ifndef F_SETSIG
#define F_SETSIG 10
#endif
#ifndef SYS_pidfd_open
#define SYS_pidfd_open 434
#endif
#ifndef SYS_pidfd_send_signal
#define SYS_pidfd_send_signal 424
#endif
#endif

// Makes this process the new parent of its orphaned descendants.
static inline int latchd_become_subreaper(void) {
#ifdef __linux__
    return prctl(PR_SET_CHILD_SUBREAPER, 1UL, 0UL, 0UL, 0UL);
#else
    errno = ENOSYS;
    return -1;
#endif
}

// Asks the kernel to send `signal` to this process when its parent dies. Stays valid after execve, but not
// after a change of the user.
static inline int latchd_signal_at_parents_death(int signal) {
#ifdef __linux__
    return prctl(PR_SET_PDEATHSIG, (unsigned long)signal, 0UL, 0UL, 0UL);
#else
    errno = ENOSYS;
    return -1;
#endif
}

// Asks the kernel to kill a process, or the group -`target`, when this process ends, also after a change of the
// user. Only this process has the two ends of a pipe. When the first one closes, the kernel signals the owner of the
// other one, with the rights that this process has now. The owner is never a later one with the same number.
static inline int latchd_kill_at_own_end(pid_t target) {
#ifdef __linux__
    int ends[2];
    if (syscall(SYS_pipe2, ends, O_CLOEXEC) != 0) return -1;
    for (int i = 0; i < 2; i++)
        if (fcntl(ends[i], F_SETOWN, target) != 0 || fcntl(ends[i], F_SETSIG, SIGKILL) != 0
            || fcntl(ends[i], F_SETFL, O_ASYNC) != 0)
            return -1;
    return 0;
#else
    errno = ENOSYS;
    return -1;
#endif
}

// Only a process with one thread may call this.
static inline pid_t latchd_fork(void) { return fork(); }

// Returns the process that sent a signal, or -1 if the kernel sent it, as it does for a terminal.
static inline pid_t latchd_signal_sender(const siginfo_t *info) { return info->si_code > 0 ? -1 : info->si_pid; }

// Ends this process by a signal, without a core file. Returns in process 1, which the kernel protects.
static inline void latchd_die_by(int number) {
#ifdef __linux__
    prctl(PR_SET_DUMPABLE, 0UL, 0UL, 0UL, 0UL);
#endif
    sigset_t only;
    sigemptyset(&only);
    sigaddset(&only, number);
    signal(number, SIG_DFL);
    pthread_sigmask(SIG_UNBLOCK, &only, NULL);
    raise(number);
}

// Sets the name that ps shows for this process (at most 15 bytes).
static inline int latchd_set_name(const char *name) {
#ifdef __linux__
    return prctl(PR_SET_NAME, name, 0UL, 0UL, 0UL);
#else
    errno = ENOSYS;
    return -1;
#endif
}

// Returns the descriptor of a timer. Its clock also runs while the machine sleeps.
static inline int latchd_boot_timer(void) {
#ifdef __linux__
    return timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
#else
    errno = ENOSYS;
    return -1;
#endif
}

// Sets the timer to an absolute time in nanoseconds. 0 switches it off.
static inline int latchd_set_boot_timer(int descriptor, uint64_t nanoseconds) {
#ifdef __linux__
    struct itimerspec when;
    memset(&when, 0, sizeof when);
    when.it_value.tv_sec = (time_t)(nanoseconds / 1000000000u);
    when.it_value.tv_nsec = (long)(nanoseconds % 1000000000u);
    return timerfd_settime(descriptor, TFD_TIMER_ABSTIME, &when, NULL);
#else
    errno = ENOSYS;
    return -1;
#endif
}

// Returns a descriptor to read the signals of `set` from. The caller must block these signals.
static inline int latchd_signal_descriptor(const sigset_t *set) {
#ifdef __linux__
    return signalfd(-1, set, SFD_CLOEXEC | SFD_NONBLOCK);
#else
    errno = ENOSYS;
    return -1;
#endif
}

// Returns the number of the next signal, or 0 if none waits.
static inline int latchd_next_signal(int descriptor) {
#ifdef __linux__
    struct signalfd_siginfo info;
    ssize_t count = read(descriptor, &info, sizeof info);
    return count == (ssize_t)sizeof info ? (int)info.ssi_signo : 0;
#else
    return 0;
#endif
}

// Returns a descriptor of this process. It never refers to a later process with the same pid.
static inline int latchd_open_process(pid_t process) {
#ifdef __linux__
    return (int)syscall(SYS_pidfd_open, process, 0u);
#else
    errno = ENOSYS;
    return -1;
#endif
}

static inline int latchd_signal_process(int descriptor, int signal) {
#ifdef __linux__
    return (int)syscall(SYS_pidfd_send_signal, descriptor, signal, NULL, 0u);
#else
    errno = ENOSYS;
    return -1;
#endif
}

// Collects one child that has ended, and returns its pid. Returns 0 if all children still run, and -1 with ECHILD if
// there are no children.
static inline pid_t latchd_collect_child(void) {
    pid_t child;
    do {
#ifdef __linux__
        child = waitpid(-1, NULL, WNOHANG | __WALL);
#else
        child = waitpid(-1, NULL, WNOHANG);
#endif
    } while (child < 0 && errno == EINTR);
    return child;
}

// Asks the kernel to execute a file of these bytes, which must be no program and no script. Returns the error. It is
// ENOEXEC if binfmt_misc has no handler for them. A handler does not start, because the file closes on exec.
static inline int latchd_try_format(const unsigned char *bytes, size_t count) {
#ifdef __linux__
    const unsigned close_on_exec = 1;
    const int empty_path = 0x1000;
    char name[] = "latchctl";
    char *words[] = {name, NULL};
    int file = (int)syscall(SYS_memfd_create, name, close_on_exec);
    if (file < 0) return errno;
    errno = EIO;
    if (write(file, bytes, count) == (ssize_t)count) syscall(SYS_execveat, file, "", words, words + 1, empty_path);
    int error = errno;
    close(file);
    return error;
#else
    return ENOSYS;
#endif
}

// Creates a pipe. Both ends close on exec.
static inline int latchd_pipe(int ends[2]) {
#ifdef __linux__
    return (int)syscall(SYS_pipe2, ends, O_CLOEXEC);
#else
    if (pipe(ends) != 0) return -1;
    fcntl(ends[0], F_SETFD, FD_CLOEXEC);
    fcntl(ends[1], F_SETFD, FD_CLOEXEC);
    return 0;
#endif
}

#endif
