import GRPCEdge
import LatchMachine
import LatchNode

extension Metrics {
    static func terms(_ reading: TermMeter.Reading, _ page: inout Exposition) {
        page.counters(
            "latchd_terms_total", "Terms of latches that began, by cause.",
            Cause.allCases.map { (["cause": $0.word], reading.terms[Int($0.rawValue)]) })
        let ends: [DrainEnd] = [false, true].flatMap { isPreemption in
            [false, true].map { DrainEnd(isForced: $0, isPreemption: isPreemption) }
        }
        page.counters(
            "latchd_drains_total",
            "Terms that ended during a drain, by who asked and how it ended.",
            ends.map { end in
                let asker: String = end.isPreemption ? "preemption" : "operator"
                let way: String = end.isForced ? "forced" : "in_time"
                return (["by": asker, "end": way], reading.drains[end] ?? 0)
            })
        page.histogram(
            "latchd_failover_gap_seconds",
            "Time from the last sign of life of an expired holder to the next grant.",
            reading.gaps, unit: 1e3)
        page.histogram(
            "latchd_overlap_bound_seconds",
            "Longest time for which a removed holder may have continued to act.",
            reading.overlaps, unit: 1e3)
    }

    static func calls(_ edge: EdgeReading, _ page: inout Exposition) {
        page.gauge(
            "latchd_client_connections", "Client connections.", edge.connections)
        page.gauge(
            "latchd_client_connections_limit", "Limit of client connections.",
            edge.connectionLimit)
        page.gauges(
            "latchd_grpc_open_calls", "Open calls of clients.",
            edge.calls.map { (["method": $0.method.path], Double($0.meter.open)) })
        page.counters(
            "latchd_grpc_calls_total", "Ended calls of clients, by status.",
            edge.calls.flatMap { method, meter in
                GRPCStatusCode.allCases.map { ($0, meter.ended[$0.rawValue]) }
                    .filter { $0 == .ok || $1 > 0 }.map { code, count in
                        (["method": method.path, "code": code.word] as Exposition.Labels, count)
                    }
            })
        page.histograms(
            "latchd_grpc_call_duration_seconds",
            "Duration of unary calls, from their headers to their status.",
            edge.calls.filter { $0.method.kind == .unary }
                .map { (["method": $0.method.path], $0.meter.durations) },
            unit: 1e9)
    }

    static func process(_ reading: Reading, _ page: inout Exposition) {
        page.gauge(
            "process_start_time_seconds", "Start of the process, in seconds since 1970.",
            Double(reading.startMilliseconds) / 1_000)
        let process = reading.process
        page.counter(
            "process_cpu_seconds_total", "Processor time, user and system.", process.cpuSeconds)
        page.gauge("process_resident_memory_bytes", "Resident memory.", process.residentBytes)
        page.gauge("process_virtual_memory_bytes", "Virtual memory.", process.virtualBytes)
        page.gauge("process_open_fds", "Open file descriptors.", process.openDescriptors)
        page.gauge("process_max_fds", "Limit of open file descriptors.", process.descriptorLimit)
        page.gauge("process_threads", "Threads.", process.threads)
    }
}

extension GRPCStatusCode {
    /// The name in the gRPC documentation.
    fileprivate var word: String {
        switch self {
        case .ok: "OK"
        case .cancelled: "CANCELLED"
        case .unknown: "UNKNOWN"
        case .invalidArgument: "INVALID_ARGUMENT"
        case .deadlineExceeded: "DEADLINE_EXCEEDED"
        case .notFound: "NOT_FOUND"
        case .alreadyExists: "ALREADY_EXISTS"
        case .permissionDenied: "PERMISSION_DENIED"
        case .resourceExhausted: "RESOURCE_EXHAUSTED"
        case .failedPrecondition: "FAILED_PRECONDITION"
        case .aborted: "ABORTED"
        case .outOfRange: "OUT_OF_RANGE"
        case .unimplemented: "UNIMPLEMENTED"
        case .internalError: "INTERNAL"
        case .unavailable: "UNAVAILABLE"
        case .dataLoss: "DATA_LOSS"
        case .unauthenticated: "UNAUTHENTICATED"
        }
    }
}
