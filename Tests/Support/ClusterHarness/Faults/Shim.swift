package import Foundation

/// A library for LD_PRELOAD that makes a process's fsync slow or failing, and moves its wall clock.
/// A small file contains its orders. The machine's C compiler builds it at the start of a run.
package struct Shim: Sendable {
    package let library: URL

    /// Compiles the library. Returns nil without a working C compiler, and if `binary` does not
    /// load it. Static and privileged binaries do not.
    static func compile(in folder: URL, for binary: URL) async -> Shim? {
        let shim = Shim(library: folder.appendingPathComponent("shim.so"))
        let probe = folder.appendingPathComponent("probe")
        do {
            try text.write(
                to: folder.appendingPathComponent("shim.c"), atomically: true, encoding: .utf8)
            let words = ["cc", "-O1", "-shared", "-fPIC", "-o", "shim.so", "shim.c", "-ldl"]
            _ = try await NodeProcess(words, in: folder).exit()
            let environment = try shim.environment(Orders(), in: probe)
            _ = try await NodeProcess(
                [binary.path, "--version"], in: folder, environment: environment
            )
            .exit()
        } catch {
            return nil
        }
        return FileManager.default.fileExists(atPath: probe.path + ".loaded") ? shim : nil
    }

    /// Returns whether a sync of the process with these orders has failed since the last
    /// `forgetFailedSync`.
    func hasFailedSync(orders file: URL) -> Bool {
        FileManager.default.fileExists(atPath: file.path + ".failed")
    }

    func forgetFailedSync(orders file: URL) {
        try? FileManager.default.removeItem(atPath: file.path + ".failed")
    }

    /// The faults that the process gets from now on.
    package struct Orders: Hashable, Sendable {
        package var syncDelayMilliseconds = 0
        /// Whether the next fsync or fdatasync fails with EIO.
        package var failsSync = false
        package var wallClockOffsetMilliseconds: Int

        package init(wallClockOffsetMilliseconds: Int = 0) {
            self.wallClockOffsetMilliseconds = wallClockOffsetMilliseconds
        }

        var line: String {
            "\(syncDelayMilliseconds) \(failsSync ? 1 : 0) \(wallClockOffsetMilliseconds)\n"
        }
    }

    /// Writes the orders, and returns the variables of a process that follows them.
    package func environment(_ orders: Orders, in file: URL) throws -> [String: String] {
        try write(orders, to: file)
        // LD_PRELOAD cannot contain a space. LD_LIBRARY_PATH can, so it has the folder's name.
        let own = library.deletingLastPathComponent().path
        let others = ProcessInfo.processInfo.environment["LD_LIBRARY_PATH"].map { ":" + $0 } ?? ""
        return [
            "LD_PRELOAD": library.lastPathComponent,
            "LD_LIBRARY_PATH": own + others,
            "LATCHD_SHIM_ORDERS": file.path,
        ]
    }

    /// Writes the orders atomically, because the process may read the file at the same time.
    func write(_ orders: Orders, to file: URL) throws {
        try orders.line.write(to: file, atomically: true, encoding: .utf8)
    }

    /// The process reads its clock often. So the library reads the file at most once in 20 ms of
    /// the monotonic clock.
    private static let text = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <errno.h>
        #include <fcntl.h>
        #include <stdatomic.h>
        #include <stdio.h>
        #include <stdlib.h>
        #include <time.h>
        #include <unistd.h>
        #include <sys/syscall.h>

        static atomic_long delay_ms, fails, offset_ms, read_at;

        static int real_clock(clockid_t clock, struct timespec *now) {
            return (int)syscall(SYS_clock_gettime, clock, now);
        }

        static void read_orders(void) {
            struct timespec now;
            real_clock(CLOCK_MONOTONIC, &now);
            long ms = now.tv_sec * 1000 + now.tv_nsec / 1000000;
            long last = atomic_load(&read_at);
            if (ms - last < 20 || !atomic_compare_exchange_strong(&read_at, &last, ms)) return;
            const char *path = getenv("LATCHD_SHIM_ORDERS");
            if (!path) return;
            int file = open(path, O_RDONLY | O_CLOEXEC);
            if (file < 0) return;
            char text[128];
            ssize_t size = read(file, text, sizeof text - 1);
            close(file);
            if (size <= 0) return;
            text[size] = 0;
            long delay, fail, offset;
            if (sscanf(text, "%ld %ld %ld", &delay, &fail, &offset) != 3) return;
            atomic_store(&delay_ms, delay);
            atomic_store(&fails, fail);
            atomic_store(&offset_ms, offset);
        }

        static void leave_mark(const char *suffix) {
            const char *path = getenv("LATCHD_SHIM_ORDERS");
            char name[4096];
            if (!path) return;
            if (snprintf(name, sizeof name, "%s%s", path, suffix) >= (int)sizeof name) return;
            int file = open(name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
            if (file >= 0) close(file);
        }

        __attribute__((constructor)) static void loaded(void) { leave_mark(".loaded"); }

        static int hindered(void) {
            read_orders();
            long delay = atomic_load(&delay_ms);
            if (delay > 0) usleep((useconds_t)delay * 1000);
            if (!atomic_load(&fails)) return 0;
            leave_mark(".failed");
            errno = EIO;
            return 1;
        }

        int fsync(int file) {
            return hindered() ? -1 : (int)syscall(SYS_fsync, file);
        }

        int fdatasync(int file) {
            return hindered() ? -1 : (int)syscall(SYS_fdatasync, file);
        }

        int clock_gettime(clockid_t clock, struct timespec *now) {
            int result = real_clock(clock, now);
            if (clock == CLOCK_REALTIME && result == 0) {
                read_orders();
                long offset = atomic_load(&offset_ms);
                now->tv_sec += offset / 1000;
                now->tv_nsec += offset % 1000 * 1000000;
                if (now->tv_nsec < 0) { now->tv_nsec += 1000000000; now->tv_sec -= 1; }
                if (now->tv_nsec >= 1000000000) { now->tv_nsec -= 1000000000; now->tv_sec += 1; }
            }
            return result;
        }
        """
}
