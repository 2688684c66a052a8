// Runs a program whose disk can be slow, hang or fail: disk ORDERS PROGRAM [ARGUMENT...]
//
// While the file ORDERS exists, each sync takes the milliseconds that stand in it, and adds a line to it.
// With a negative number, it creates the file ORDERS.failed and fails with EIO.
// The kernel hands the calls over, so this also works for static programs and Go, which LD_PRELOAD does not reach.
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static const char *orders;
static int calls;

// Returns the error of the sync, or 0.
static int hinder(void) {
    long left = 0;
    FILE *file = fopen(orders, "r+");
    if (!file) return 0;
    if (fscanf(file, "%ld", &left) == 1 && fseek(file, 0, SEEK_END) == 0) fputs("sync\n", file);
    fclose(file);
    if (left < 0) {
        char mark[4096];
        snprintf(mark, sizeof mark, "%s.failed", orders);
        close(creat(mark, 0600));
        return EIO;
    }
    for (; left > 0 && access(orders, F_OK) == 0; left -= 50) usleep(1000 * (left < 50 ? left : 50));
    return 0;
}

static void *serve(void *id) {
    struct seccomp_notif_resp answer = {.id = (uintptr_t)id, .error = -hinder()};
    if (!answer.error) answer.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
    ioctl(calls, SECCOMP_IOCTL_NOTIF_SEND, &answer);
    return NULL;
}

int main(int count, char **words) {
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    if (count < 3) return fputs("usage: disk ORDERS PROGRAM [ARGUMENT...]\n", stderr), 2;
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    orders = words[1];
    calls = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    pid_t program = getpid(), child = calls < 0 ? -1 : fork();
    // The program keeps the pid, so signals reach it.
    if (child > 0) execvp(words[2], words + 2);
    if (child != 0) return perror("disk"), 1;

    prctl(PR_SET_PDEATHSIG, SIGKILL);
    while (getppid() == program) {
        struct seccomp_notif call = {0};
        if (ioctl(calls, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) {
            if (errno == ENOENT || errno == EINTR) continue;
            return perror("disk"), 1;
        }
        // etcd syncs two files at once, and neither may wait for the other.
        pthread_t thread;
        void *id = (void *)(uintptr_t)call.id;
        if (access(orders, F_OK) == 0 && pthread_create(&thread, NULL, serve, id) == 0) pthread_detach(thread);
        else serve(id);
    }
}
