package laketable

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/tidemark-io/tidemark/objstore"
)

// checksumMark begins the 16 digits in the name of a metadata file, manifest list or manifest if the other eight are the CRC-32C
// of its content. Neither JSON nor Avro has a checksum of its own. In the names that release 0.3.0 gave, all digits are random.
const checksumMark = "-c32c0001"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksumOf(data []byte) string { return fmt.Sprintf("%08x", crc32.Checksum(data, castagnoli)) }

// putMetadata stores a file under metadata/ for a version, and returns its name.
func (s Storage) putMetadata(ctx context.Context, version int64, suffix string, data []byte) (string, error) {
	name := fmt.Sprintf("metadata/%08d%s%s%s", version, checksumMark, checksumOf(data), suffix)
	err := s.Store.PutIfAbsent(ctx, s.key(name), data)
	if errors.Is(err, objstore.ErrExists) && s.has(ctx, name, data) { // an earlier try wrote the same
		return name, nil
	}
	return name, err
}

func (s Storage) has(ctx context.Context, name string, data []byte) bool {
	stored, err := s.Store.Get(ctx, s.key(name))
	return err == nil && string(stored) == string(data)
}

// getMetadata reads a file under metadata/, and verifies it if its name has a checksum.
func (s Storage) getMetadata(ctx context.Context, name string) ([]byte, error) {
	data, err := s.Store.Get(ctx, s.key(name))
	if err != nil {
		return nil, err
	}
	_, recorded, marked := strings.Cut(name, checksumMark)
	if marked && !strings.HasPrefix(recorded, checksumOf(data)) {
		return nil, fmt.Errorf("%s: its content does not have the checksum in its name", s.key(name))
	}
	return data, nil
}
