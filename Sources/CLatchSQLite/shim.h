// The one C header that RaftStorage sees: SQLite's own (Debian: libsqlite3-dev).
#include <sqlite3.h>

// Swift cannot call functions with variable arguments. After this, a close changes no file.
static inline int latchd_close_without_checkpoint(sqlite3 *database) {
    return sqlite3_db_config(database, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)0);
}
