#if canImport(Glibc)
import Glibc
#else
import Darwin
#endif

/// Chooses how much a test does. `make verify` sets `LATCH_LONG`, and `make test` does not.
package func effort<Amount>(short: Amount, long: Amount) -> Amount {
    getenv("LATCH_LONG") == nil ? short : long
}
