//go:build sqlite

package e2e

import _ "modernc.org/sqlite" // see testenv.SkipWithoutSQLite
