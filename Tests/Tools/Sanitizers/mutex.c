// A contended Swift Mutex changes hands in libswiftSynchronization, where ThreadSanitizer sees nothing.
// This preloaded library tells it of the hand-over.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdint.h>

#define METHOD __attribute__((swiftcall))
#define SELF __attribute__((swift_context))
#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"

__attribute__((weak)) void __tsan_acquire(void *);
__attribute__((weak)) void __tsan_release(void *);
METHOD void lock(uint32_t thread, SELF void *mutex) __asm__(LOCK);
METHOD void unlock(SELF void *mutex) __asm__(UNLOCK);

METHOD void lock(uint32_t thread, SELF void *mutex) {
    ((__typeof__(&lock))dlsym(RTLD_NEXT, LOCK))(thread, mutex);
    if (__tsan_acquire) __tsan_acquire(mutex);
}

METHOD void unlock(SELF void *mutex) {
    if (__tsan_release) __tsan_release(mutex);
    ((__typeof__(&unlock))dlsym(RTLD_NEXT, UNLOCK))(mutex);
}
