//go:build unix

package barnabastest

import (
	"os"
	"syscall"
)

// isOwn reports whether this process's user owns a file.
func isOwn(file os.FileInfo) bool {
	return int(file.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}
