#if canImport(Glibc)
import Glibc
#else
import Darwin
#endif

#if canImport(Glibc)
private let descriptorResource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
#else
private let descriptorResource = RLIMIT_NOFILE
#endif

/// Raises this process's limit of descriptors to `wanted`, or as far as the system allows. Returns
/// the new limit.
func raiseDescriptorLimit(to wanted: Int) throws -> Int {
    var limit = rlimit()
    guard getrlimit(descriptorResource, &limit) == 0 else {
        throw ClientFailure.system("getrlimit", errno)
    }
    if limit.rlim_cur < rlim_t(wanted) {
        limit.rlim_cur = min(rlim_t(wanted), limit.rlim_max)
        guard setrlimit(descriptorResource, &limit) == 0 else {
            throw ClientFailure.system("setrlimit", errno)
        }
    }
    return Int(clamping: limit.rlim_cur)
}

/// Runs `body` while all descriptors of the process except `spare` are in use.
func withoutDescriptors<Result>(spare: Int, _ body: () throws -> Result) throws -> Result {
    var taken: [Int32] = []
    defer { for descriptor in taken { _ = close(descriptor) } }
    while true {
        let descriptor = dup(0)
        guard descriptor >= 0 else { break }
        taken.append(descriptor)
    }
    for _ in 0..<spare {
        if let descriptor = taken.popLast() { _ = close(descriptor) }
    }
    return try body()
}

/// The memory that this process uses, in bytes. 0 if the system does not report it.
func residentBytes() -> Int {
    guard let file = fopen("/proc/self/statm", "r") else { return 0 }
    defer { fclose(file) }
    var line = [CChar](repeating: 0, count: 128)
    guard fgets(&line, 128, file) != nil else { return 0 }
    let text = String(decoding: line.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    let fields = text.split(separator: " ")
    return (fields.count > 1 ? Int(fields[1]) ?? 0 : 0) * Int(sysconf(Int32(_SC_PAGESIZE)))
}
