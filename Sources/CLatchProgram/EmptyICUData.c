// Keeps ICU's 34 MB of locales, time zones and collations out of a statically linked program.
//
// Foundation links all of ICU, and Yams and SwiftProtobuf import Foundation. Our programs format
// nothing by locale. ICU finds its data under one symbol, and takes a package without items in its
// place. The linker then leaves the real one in the archive. A toolchain with another version of
// ICU looks for another symbol, so its programs are only larger: `Tests/System/release/dist` notices that.

#include <stdint.h>

struct package {
    uint16_t header_size;
    uint8_t magic[2];
    // ICU's UDataInfo.
    uint16_t info_size, reserved_word;
    uint8_t is_big_endian, charset_family, size_of_character, reserved_byte;
    char format[4];
    uint8_t format_version[4], data_version[4];
    uint8_t padding[8];
    // The table of contents.
    uint32_t item_count, reserved;
    const void *first_item[2];
};

// It is hidden, so a shared Foundation keeps its own data.
__attribute__((aligned(16), visibility("hidden"))) const struct package icudt76_dat = {
    .header_size = 32,
    .magic = {0xda, 0x27},
    .info_size = 20,
    .is_big_endian = __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__,
    .size_of_character = 2,
    .format = {'T', 'o', 'C', 'P'},
    .format_version = {1},
};
