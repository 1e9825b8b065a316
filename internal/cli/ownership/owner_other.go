//go:build !unix

package ownership

import "io/fs"

// ownerOf is not called where there is no root.
func ownerOf(fs.FileInfo) (o owner, links int) { return owner{}, 1 }
