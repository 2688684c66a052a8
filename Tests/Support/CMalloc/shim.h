// Swift's module of the C library leaves this header out.
#include <malloc.h>

// Returns the bytes that all threads have allocated and not freed.
static inline size_t heap_bytes(void) {
    struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}
