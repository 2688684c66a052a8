// The system calls of `latchctl guard`.
#ifndef LATCHD_CPROCESS_WATCH_H
#define LATCHD_CPROCESS_WATCH_H

#include "shim.h"

#ifdef __linux__
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

// Sets the soft RLIMIT_LOCKS. A lower hard limit would make `su` fail, which resets both.
static inline int latchd_set_mark(pid_t process, uint64_t mark) {
    uint64_t limits[2];
    if (syscall(SYS_prlimit64, process, RLIMIT_LOCKS, NULL, limits) != 0) return -1;
    limits[0] = mark;
    return (int)syscall(SYS_prlimit64, process, RLIMIT_LOCKS, limits, NULL);
}

// The same, for root without CAP_SYS_RESOURCE, as in Docker. The kernel then demands the real ids of the process. The
// raw calls change them for this thread alone.
static inline int latchd_set_mark_as(uid_t user, gid_t group, pid_t process, uint64_t mark) {
    uid_t own_user = getuid();
    gid_t own_group = getgid();
    int result = -1;
    if (geteuid() != 0) return result;
    if (syscall(SYS_setresgid, group, -1, -1) == 0 && syscall(SYS_setresuid, user, -1, -1) == 0)
        result = latchd_set_mark(process, mark);
    syscall(SYS_setresuid, own_user, -1, -1);
    syscall(SYS_setresgid, own_group, -1, -1);
    return result;
}

// Raises the limit of open files as far as possible, and returns it.
static inline uint64_t latchd_raise_file_limit(void) {
    struct rlimit limit = {0, 0};
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return 0;
    struct rlimit raised = {limit.rlim_max, limit.rlim_max};
    return setrlimit(RLIMIT_NOFILE, &raised) == 0 ? raised.rlim_cur : limit.rlim_cur;
}

// Tells a new child that systemd's variables for the process `former` mean it.
static inline void latchd_stand_in_for(pid_t former) {
    char own[16];
    snprintf(own, sizeof own, "%d", getpid());
    const char *names[] = {"LISTEN_PID", "WATCHDOG_PID", "SYSTEMD_EXEC_PID"};
    for (int i = 0; i < 3; i++) {
        const char *meant = getenv(names[i]);
        if (meant && atoi(meant) == former) setenv(names[i], own, 1);
    }
    unsetenv("LISTEN_PIDFDID");
}

// Gives a new child the signals with which its program starts.
static inline void latchd_reset_signals(uint64_t ignored, const sigset_t *blocked) {
    for (int number = 1; number <= 64; number++) {
        // SIG_DFL would discard a pending SIGWINCH.
        struct sigaction now;
        if ((ignored >> (number - 1)) & 1) signal(number, SIG_IGN);
        else if (sigaction(number, NULL, &now) == 0 && now.sa_handler != SIG_DFL) signal(number, SIG_DFL);
    }
    pthread_sigmask(SIG_SETMASK, blocked, NULL);
}

// Starts a program in the place of this process, and returns its pid or -1. posix_spawn cannot tell a process its own
// pid. No other thread may change the environment meanwhile. If the program cannot be executed, the child writes the
// error to `report`. An empty `value` sets no variable.
static inline pid_t latchd_start_program(char *const *words, const char *variable, const char *value, uint64_t ignored,
                                         const sigset_t *blocked, int report) {
    pid_t parent = getpid();
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    pid_t child = fork();
    if (child != 0) {
        pthread_sigmask(SIG_SETMASK, &before, NULL);
        return child;
    }
    latchd_stand_in_for(parent);
    if (*value) setenv(variable, value, 1);
    latchd_reset_signals(ignored, blocked);
    execvp(words[0], words);
    int error = errno;
    _exit(write(report, &error, sizeof error) < 0 ? 125 : 127);
}

// Stops this process by a signal for which it has a handler. Returns when it is continued.
static inline void latchd_stop_by(int number) {
    struct sigaction before;
    sigaction(number, NULL, &before);
    signal(number, SIG_DFL);
    raise(number);
    sigaction(number, &before, NULL);
}

// Returns a Unix socket to which every user can connect, or -1.
static inline int latchd_listen_at(const char *path) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    errno = ENAMETOOLONG;
    // Java takes two bytes less than the kernel.
    if (strlen(path) > sizeof address.sun_path - 2) return -1;
    strcpy(address.sun_path, path);
    int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (listener < 0) return -1;
    mode_t before = umask(0111);
    int bound = bind(listener, (struct sockaddr *)&address, sizeof address);
    umask(before);
    if (bound == 0 && listen(listener, 4096) == 0) return listener;
    if (bound == 0) unlink(path);
    close(listener);
    return -1;
}

// Returns the pid that the peer had when it connected. 0 if it has none in this namespace.
static inline pid_t latchd_peer(int connection) {
    struct { pid_t pid; uid_t user; gid_t group; } peer;
    socklen_t size = sizeof peer;
    return getsockopt(connection, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 ? peer.pid : 0;
}

// Returns a pidfd of the peer. Before Linux 6.5 it fails with ENOPROTOOPT.
static inline int latchd_open_peer(int connection) {
    const int peer_pidfd = 77;
    int process;
    socklen_t size = sizeof process;
    return getsockopt(connection, SOL_SOCKET, peer_pidfd, &process, &size) == 0 ? process : -1;
}
#endif

#endif
