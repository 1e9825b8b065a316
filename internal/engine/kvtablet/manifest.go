package kvtablet

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

// A manifest of inlineVersion has Files, and one of listVersion has List.
const inlineVersion, listVersion = 1, 2

// maxInlineFiles is far below the 6,100 files that fit a value of the metadata.
const maxInlineFiles = 1000

// manifest describes a Pebble checkpoint, as JSON in the metadata. Its objects have the keys PREFIX/EPOCH/ATTEMPT/NAME. Table files never
// change, so a snapshot shares those that the one before it has.
type manifest struct {
	Version int `json:"v"`
	// Offset is where replay starts. The files may hold later durable changes, which replay repeats.
	Offset int64 `json:"offset"`
	// LeaderEpoch is the leader epoch of the only tablet that may replace the manifest.
	LeaderEpoch int32     `json:"leader_epoch"`
	Files       []file    `json:"files,omitempty"`
	List        *fileList `json:"list,omitempty"`
	// Purged is the offset below which no change has left a replaced row in the files.
	Purged int64 `json:"purged,omitempty"`
	// Rows is the number of rows at Offset, if it is known.
	Rows *int64 `json:"rows,omitempty"`
	// Empty means that the bucket has no rows at Offset.
	Empty bool `json:"empty,omitempty"`
	// TombstonesExpireMs is when the last tombstone of an empty bucket stops counting, in ms since 1970.
	TombstonesExpireMs int64 `json:"tombstones_expire_ms,omitempty"`
	// Counted is the number of rows at a later offset, at which the tablet was closed without a snapshot.
	Counted countAt `json:"counted,omitzero"`
	// Times is set if the table had a row TTL.
	Times *savedTimes `json:"times,omitempty"`
}

// rows returns nil if the number of rows at Offset is unknown.
func (m manifest) rows() *int64 {
	if m.Offset == 0 || m.Empty {
		return new(int64)
	}
	return m.Rows
}

func totalBytes(files []file) (n int64) {
	for _, f := range files {
		n += f.Size
	}
	return n
}

func tableBytes(files []file) (n int64) {
	for _, f := range files {
		if f.isTable() {
			n += f.Size
		}
	}
	return n
}

type file struct {
	// Dir is empty if the [fileList] holds the content.
	Dir  string `json:"dir,omitempty"`
	Name string `json:"name"`
	Size int64  `json:"size"`
	CRC  uint32 `json:"crc32c"`
	// TailCRC is the checksum of the last chunkBytes of a longer table file, or 0. Without it, a file is read only once all of it has arrived.
	TailCRC uint32 `json:"tail_crc32c,omitempty"`

	content string
}

func (f file) isInList() bool { return f.Dir == "" }

func (f file) hasObject() bool { return f.Size > 0 && !f.isInList() }

func (f file) key(prefix string) string { return prefix + f.Dir + "/" + f.Name }

func (o *Options) objectKey(f file) string { return f.key(o.Prefix) }

func epochDir(epoch int32) string { return fmt.Sprintf("%010d/", epoch) }

// newObjectDir returns a value for [file.Dir] that no object has yet.
func (s *snapshotStore) newObjectDir() string {
	return epochDir(s.o.Log.LeaderEpoch()) + rand.Text()[:10]
}

// claimManifest loads the manifest and fences earlier leaders, whose next snapshot would delete files that it lists.
func (s *snapshotStore) claimManifest(ctx context.Context) (err error) {
	if s.o.ReadOnly {
		s.manifest, _, err = s.storedManifest()
		return err
	}
	return s.updateManifest(ctx, func(m *manifest) (err error) {
		if len(m.Files) > maxInlineFiles { // the value may be too full even for a longer epoch
			m.List, _, err = s.storeList(ctx, m.Files)
			m.Files = nil
		}
		return err
	})
}

func (s *snapshotStore) storedManifest() (m manifest, version uint64, err error) {
	m.Version = inlineVersion
	text, version := s.o.Store.Get(s.o.ManifestKey)
	if version != 0 {
		if err := json.Unmarshal(text, &m); err != nil {
			return m, 0, fmt.Errorf("%w: snapshot %s: %w", logtablet.ErrDataLoss, s.o.ManifestKey, err)
		}
	}
	if m.Version != inlineVersion && m.Version != listVersion {
		return m, 0, fmt.Errorf("snapshot %s has version %d, this build reads up to %d", s.o.ManifestKey, m.Version, listVersion)
	}
	return m, version, nil
}

func (s *snapshotStore) replaceManifest(ctx context.Context, next manifest) error {
	return s.updateManifest(ctx, func(m *manifest) error {
		*m = next
		return nil
	})
}

// updateManifest changes the stored manifest, unless a later leader has claimed it. It may call change several times.
func (s *snapshotStore) updateManifest(ctx context.Context, change func(stored *manifest) error) error {
	// A snapshot cannot be taken back, and the changelog before it may be trimmed. So it must not have changes that the log can lose.
	if err := s.o.Log.EnsureInDataStore(ctx, s.o.Log.HighWatermark()); err != nil {
		return err
	}
	for {
		m, version, err := s.storedManifest()
		if err != nil {
			return err
		}
		if m.LeaderEpoch > s.o.Log.LeaderEpoch() {
			return s.life.fail(fmt.Errorf("fenced by leader epoch %d", m.LeaderEpoch))
		}
		if err := change(&m); err != nil {
			return err
		}
		m.Version, m.LeaderEpoch = inlineVersion, s.o.Log.LeaderEpoch()
		if m.List != nil {
			m.Version = listVersion
		}
		text, err := json.Marshal(m)
		if err != nil {
			return err
		}
		if version, err = s.o.Store.Swap(ctx, s.o.ManifestKey, version, text); err != nil {
			return err
		}
		if version != 0 {
			s.manifest = m
			return nil
		}
	}
}

// StoredSnapshot describes the newest snapshot of a bucket.
type StoredSnapshot struct {
	// Offset is the first change that it does not reflect, and Empty says that the bucket had no rows there.
	Offset int64
	Empty  bool
	// Rows is the number of rows at Offset, or -1 if it is unknown.
	Rows int64
	// TombstonesExpireMs is the time, in ms since 1970, until which an empty bucket still keeps late rows deleted.
	TombstonesExpireMs int64
	// Bytes is what the next open downloads.
	Bytes int64
	// Purged is the offset below which no change has left a replaced row in it, see [Tablet.Purge].
	Purged int64
}

// DescribeSnapshot reads the manifest under a key. Without a readable one, the result is the empty bucket at offset 0.
func DescribeSnapshot(store logtablet.Store, manifestKey string) StoredSnapshot {
	var m manifest
	text, _ := store.Get(manifestKey)
	if json.Unmarshal(text, &m) != nil || m.Offset == 0 {
		return StoredSnapshot{Empty: true}
	}
	s := StoredSnapshot{Offset: m.Offset, Empty: m.Empty, TombstonesExpireMs: m.TombstonesExpireMs, Purged: m.Purged, Rows: -1}
	if rows := m.rows(); rows != nil {
		s.Rows = *rows
	}
	s.Bytes = totalBytes(m.Files)
	if m.List != nil {
		s.Bytes = m.List.Bytes
	}
	return s
}

// StoredRows returns the number of rows at an offset, if the manifest under a key has that.
func StoredRows(store logtablet.Store, manifestKey string, offset int64) (rows int64, known bool) {
	var m manifest
	if text, version := store.Get(manifestKey); version != 0 && json.Unmarshal(text, &m) != nil {
		return 0, false
	}
	if rows := m.rows(); rows != nil && m.Offset == offset {
		return *rows, true
	}
	return m.Counted.Rows, m.Counted.Offset == offset
}
