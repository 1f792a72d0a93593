//go:build sqlite

package fence_test

import _ "modernc.org/sqlite" // see testenv.SkipWithoutSQLite
