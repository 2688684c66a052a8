// A plain `swift test` would start the tests of all modules at once, in one process. They would starve each other, and
// share its children, its limits and its heap. So a run without a filter takes one test at a time. Swift 6.2 does not
// know the variable, and needs `--no-parallel`.
#include <stdlib.h>
#include <string.h>

__attribute__((constructor)) static void one_at_a_time(int count, char **arguments) {
    for (int place = 1; place < count; place++) {
        if (strstr(arguments[place], "--filter")) return;
    }
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", "1", 0);
}
