// A node that stops calls _exit after 300 ms, and the search for leaks takes longer.
// This preloaded library makes _exit wait for that search, or start it.
#define _GNU_SOURCE
#include <errno.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

__attribute__((weak)) void __lsan_do_leak_check(void);

void _exit(int status) {
    // latchctl calls it after a fork, where all that the other threads hold looks lost.
    if (__lsan_do_leak_check && !strcmp(program_invocation_short_name, "latchd")) __lsan_do_leak_check();
    for (;;) syscall(SYS_exit_group, status);
}
