package laketable

import (
	"context"
	"errors"
	"path"

	"github.com/tidemark-io/tidemark/objstore"
)

// quarantineFolder has copies of damaged data files, under the names that they had in data/.
const quarantineFolder = "quarantine/"

const copyBytes = 4 << 20

// quarantine copies a file of a size, and returns the key of the copy.
func (s Storage) quarantine(ctx context.Context, name string, size int64) (string, error) {
	key := s.key(quarantineFolder + path.Base(name))
	upload, err := s.Store.Create(ctx, key)
	if err == nil {
		defer func() { _ = upload.Abort() }()
		err = s.copyTo(ctx, upload, name, size)
	}
	if errors.Is(err, objstore.ErrExists) { // an earlier repair has copied it
		return key, nil
	}
	return key, err
}

func (s Storage) copyTo(ctx context.Context, upload objstore.Upload, name string, size int64) error {
	buffer := make([]byte, min(size, copyBytes))
	for at := int64(0); at < size; at += copyBytes {
		part := buffer[:min(size-at, copyBytes)]
		if err := s.Store.ReadRange(ctx, s.key(name), part, at); err != nil {
			return err
		}
		if _, err := upload.Write(part); err != nil {
			return err
		}
	}
	return upload.Finish()
}
