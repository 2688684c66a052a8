// Keeps the host's shared libraries out of a static program. `build-static` links it in.
//
// A module of the host brings a second C library into the process, which then crashes. glibc loads
// the modules that nsswitch.conf names, and OpenSSL those of openssl.cnf. The linker leads each
// call of NAME to `__wrap_NAME`, and `__real_NAME` is the original.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <nss.h>
#include <openssl/crypto.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#if !__GLIBC_PREREQ(2, 34)
#error "a static program needs glibc 2.34 or newer, which reads files and DNS without modules"
#endif

void *__wrap_dlopen(const char *path, int mode) { return NULL; }
void *__wrap___libc_dlopen_mode(const char *path, int mode) { return NULL; }

__attribute__((constructor)) static void use_what_is_built_in(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
    __nss_configure_lookup("group", "files");
    // The host's file is written for another OpenSSL. The first call also decides about the
    // clean-up at the exit, which must not run while other threads use the library.
    OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, NULL);
}

// Whether the host has more sources of names than files and DNS, such as mDNS.
static bool has_other_sources(void) {
    FILE *file = fopen("/etc/nsswitch.conf", "re");
    if (!file) return false;
    const char *gaps = ": \t\r\n";
    bool has_other = false;
    for (char line[1024], *rest; fgets(line, sizeof line, file);) {
        line[strcspn(line, "#")] = 0;
        const char *word = strtok_r(line, gaps, &rest);
        if (!word || strcmp(word, "hosts")) continue;
        while ((word = strtok_r(NULL, gaps, &rest)))
            has_other |= strcmp(word, "files") && strcmp(word, "dns") && !strpbrk(word, "[=]");
    }
    fclose(file);
    return has_other;
}

// Starts the host's getent, which can load the host's modules. Returns 0 if it cannot. The process
// gets no other descriptor, so it keeps no lock or pipe of this program open.
static pid_t start_getent(const char *name, int output) {
    char *words[] = {"/usr/bin/getent", "--", "ahosts", (char *)name, NULL};
    posix_spawn_file_actions_t files;
    if (posix_spawn_file_actions_init(&files)) return 0;
    pid_t child;
    bool failed = posix_spawn_file_actions_adddup2(&files, output, 1)
                  || posix_spawn_file_actions_addopen(&files, 0, "/dev/null", O_RDWR, 0)
                  || posix_spawn_file_actions_adddup2(&files, 0, 2)
                  || posix_spawn_file_actions_addclosefrom_np(&files, 3)
                  || posix_spawn(&child, words[0], &files, NULL, words, environ);
    posix_spawn_file_actions_destroy(&files);
    return failed ? 0 : child;
}

// Reads as much of getent's answer as fits into `text`, which is filled with zeros.
static void ask_getent(const char *name, char *text, size_t size) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC)) return;
    pid_t child = start_getent(name, ends[1]);
    close(ends[1]);
    size_t used = 0;
    ssize_t count;
    while ((count = TEMP_FAILURE_RETRY(read(ends[0], text + used, size - 1 - used))) > 0)
        used += count;
    close(ends[0]);
    if (child) TEMP_FAILURE_RETRY(waitpid(child, NULL, 0));
}

int __real_getaddrinfo(const char *, const char *, const struct addrinfo *, struct addrinfo **);

int __wrap_getaddrinfo(
    const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    int code = __real_getaddrinfo(name, service, hints, found);
    struct addrinfo numeric = hints ? *hints : (struct addrinfo){0};
    if (code == 0 || !name || numeric.ai_flags & AI_NUMERICHOST) return code;
    numeric.ai_flags |= AI_NUMERICHOST;
    // An empty image has no /etc/hosts.
    if (!strcasecmp(name, "localhost"))
        return __real_getaddrinfo("127.0.0.1", service, &numeric, found);

    char text[8192] = {0}, *rest;
    if (has_other_sources()) ask_getent(name, text, sizeof text);
    // Each address has a line such as "10.0.0.11 STREAM". glibc frees a list item by item, so
    // lists may be joined.
    for (char *line = strtok_r(text, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
        if (!strstr(line, " STREAM")) continue;
        line[strcspn(line, " ")] = 0;
        if (__real_getaddrinfo(line, service, &numeric, found)) continue;
        code = 0;
        while (*found) found = &(*found)->ai_next;
    }
    return code;
}
