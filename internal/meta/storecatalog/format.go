package storecatalog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// Objects, with decimal numbers, which have 20 digits except for NODE and COUNT:
//
//	tidemark-catalog/CLUSTER/log/GENERATION-SEQUENCE-FROM-TO                    the entries FROM to TO; with FROM 0, a snapshot as of TO
//	tidemark-catalog/CLUSTER/attachments/GENERATION-INDEX-SEQUENCE-NODE-COUNT   a [bundle] of COUNT attachments, from level 6
//	tidemark-catalog/CLUSTER/attachments/NAME                                   one attachment, below level 6
//	tidemark-catalog/claims/GENERATION                                          empty; see [Lister.TakeOver]
//	tidemark-catalog/start                                                      a [listingStart] as JSON; optional
//
// Each of the first three holds
//
//	"TMCA" | version u8 = 1 | a zstd frame, with its checksum, of a list of (length uvarint | bytes)
//
// The first item is the object's own key below CLUSTER/, so that a misnamed copy is noticed. The others are entries, or one
// snapshot or attachment, or the name and the value of each attachment of a bundle.
const (
	// Prefix begins the keys of all catalogs in a store.
	Prefix = "tidemark-catalog/"

	logDir        = "log/"
	attachmentDir = "attachments/"

	magic         = "TMCA"
	formatVersion = 1

	maxDecodedBytes = 2 << 30
)

// ErrCorrupt is matched by errors about catalog objects that are damaged or missing.
var ErrCorrupt = errors.New("the catalog in the object store is corrupt")

func clusterPrefix(cluster string) string { return Prefix + cluster + "/" }

var encoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20))
})

// InitCodec creates the shared encoder now instead of at its first use. It holds a channel, which would otherwise belong to the bubble
// of package synctest in which that happens.
func InitCodec() {
	if e, err := encoder(); err == nil { // each use reports the error
		e.EncodeAll(nil, nil)
	}
}

func encodeObject(name string, items ...[]byte) ([]byte, error) {
	e, err := encoder()
	if err != nil {
		return nil, err
	}
	var plain []byte
	for _, item := range append([][]byte{[]byte(name)}, items...) {
		plain = binary.AppendUvarint(plain, uint64(len(item)))
		plain = append(plain, item...)
	}
	return e.EncodeAll(plain, append([]byte(magic), formatVersion)), nil
}

// decodeObject returns the items of an object, which must have count of them.
func decodeObject(name string, data []byte, count uint64) ([][]byte, error) {
	corrupt := func(reason any) error { return fmt.Errorf("%w: %s: %v", ErrCorrupt, name, reason) }
	data, ok := bytes.CutPrefix(data, []byte(magic))
	if !ok || len(data) == 0 {
		return nil, corrupt("wrong magic")
	}
	if data[0] != formatVersion {
		return nil, fmt.Errorf("the catalog object %s has version %d, and this build reads version %d", name, data[0], formatVersion)
	}
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxDecodedBytes))
	if err != nil {
		return nil, err
	}
	defer d.Close()
	plain, err := d.DecodeAll(data[1:], nil)
	if err != nil {
		return nil, corrupt(err)
	}
	var items [][]byte
	for len(plain) > 0 && uint64(len(items)) <= count {
		size, n := binary.Uvarint(plain)
		if n <= 0 || size > uint64(len(plain)-n) {
			return nil, corrupt("an item is cut short")
		}
		plain = plain[n:]
		items = append(items, plain[:size])
		plain = plain[size:]
	}
	if len(plain) > 0 || uint64(len(items)) != count+1 || string(items[0]) != name {
		return nil, corrupt("it does not hold what its name says")
	}
	return items[1:], nil
}
