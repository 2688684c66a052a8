#ifndef CPROGRAM_H
#define CPROGRAM_H

/// The version of both programs and of all packages. Change it with `Packaging/version`.
#define LATCHD_VERSION "0.6.0"

#endif
