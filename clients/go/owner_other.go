//go:build !unix

package barnabastest

import "os"

func isOwn(os.FileInfo) bool { return false }
