package import Foundation

/// The faults of a process's disk and wall clock. The program `disk.c` makes its syncs slow or
/// failing, and a library for LD_PRELOAD moves its clock. Each reads its orders from a small file.
package struct Shim: Sendable {
    private let folder: URL
    /// False for static and privileged binaries, which do not load the library.
    package let movesClock: Bool

    /// Compiles both parts. Returns nil without a C compiler, and if the kernel refuses `disk.c`.
    static func compile(in folder: URL, for binary: URL) async throws -> Shim? {
        let disk = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("../../../System/harness/disk.c")
        let script = """
            cc -pthread -o disk "$0" && ./disk none true &&
            printf %s "$1" | cc -O1 -shared -fPIC -o shim.so -x c - &&
            LD_PRELOAD=./shim.so LD_TRACE_LOADED_OBJECTS=1 "$2" --version
            """
        let words: [String] = ["sh", "-c", script, disk.path, text, binary.path]
        let (code, output) = try await NodeProcess(words, in: folder).result()
        return code == 0 ? Shim(folder: folder, movesClock: output.contains("shim.so (")) : nil
    }

    /// The words before a command whose syncs follow the orders in `file`. It keeps their pid.
    func launcher(orders file: URL) -> [String] { [folder.path + "/disk", file.path] }

    /// The faults that the process gets from now on.
    package struct Orders: Hashable, Sendable {
        package var syncDelayMilliseconds = 0
        /// Whether the next fsync or fdatasync fails with EIO.
        package var failsSync = false
        package var wallClockOffsetMilliseconds: Int

        package init(wallClockOffsetMilliseconds: Int = 0) {
            self.wallClockOffsetMilliseconds = wallClockOffsetMilliseconds
        }
    }

    /// Writes the orders, and returns the variables of a process whose clock follows them.
    package func environment(_ orders: Orders, in file: URL) throws -> [String: String] {
        try write(orders, to: file)
        // LD_PRELOAD cannot contain a space. LD_LIBRARY_PATH can, so it has the folder's name.
        let others = ProcessInfo.processInfo.environment["LD_LIBRARY_PATH"].map { ":" + $0 } ?? ""
        return [
            "LD_PRELOAD": "shim.so",
            "LD_LIBRARY_PATH": folder.path + others,
            "LATCHD_SHIM_ORDERS": file.path + ".clock",
        ]
    }

    /// Writes the orders atomically, because the process may read the file at the same time.
    func write(_ orders: Orders, to file: URL) throws {
        let sync: Int = orders.failsSync ? -1 : orders.syncDelayMilliseconds
        if sync == 0 {
            try? FileManager.default.removeItem(at: file)
        } else {
            try "\(sync)\n".write(to: file, atomically: true, encoding: .utf8)
        }
        try "\(orders.wallClockOffsetMilliseconds)\n"
            .write(toFile: file.path + ".clock", atomically: true, encoding: .utf8)
    }

    /// The process reads its clock often. So the library reads the file at most once in 20 ms of
    /// the monotonic clock.
    private static let text = """
        #define _GNU_SOURCE
        #include <fcntl.h>
        #include <stdatomic.h>
        #include <stdlib.h>
        #include <time.h>
        #include <unistd.h>
        #include <sys/syscall.h>

        static atomic_long offset_ms, read_at;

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
            atomic_store(&offset_ms, atol(text));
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
