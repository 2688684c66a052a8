// The header of libnghttp2 (Debian: libnghttp2-dev).
#include <nghttp2/nghttp2.h>
#include <stdbool.h>

#if NGHTTP2_VERSION_NUM < 0x012900
#error "latchd needs libnghttp2 1.41 or newer"
#endif

// These calls are newer than 1.41, and distributions add some of them to older versions. A weak
// symbol is null if the library that the program runs with lacks it.
__attribute__((weak)) void nghttp2_option_set_stream_reset_rate_limit(
    nghttp2_option *option, uint64_t burst, uint64_t rate);
__attribute__((weak)) void nghttp2_option_set_glitch_rate_limit(
    nghttp2_option *option, uint64_t burst, uint64_t rate);
__attribute__((weak)) void nghttp2_option_set_max_continuations(nghttp2_option *option, size_t val);

// Does nothing if the library has no such limit.
static inline void http2_limit_resets(nghttp2_option *option, uint64_t burst, uint64_t rate) {
    if (nghttp2_option_set_stream_reset_rate_limit)
        nghttp2_option_set_stream_reset_rate_limit(option, burst, rate);
}

// Does nothing if the library has no such limit.
static inline void http2_limit_glitches(nghttp2_option *option, uint64_t burst, uint64_t rate) {
    if (nghttp2_option_set_glitch_rate_limit)
        nghttp2_option_set_glitch_rate_limit(option, burst, rate);
}

static inline bool http2_can_limit_continuations(void) {
    return nghttp2_option_set_max_continuations != NULL;
}

static inline void http2_limit_continuations(nghttp2_option *option, size_t most) {
    if (http2_can_limit_continuations()) nghttp2_option_set_max_continuations(option, most);
}
