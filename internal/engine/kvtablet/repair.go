package kvtablet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/objstore"
)

// Damage is a file of a snapshot that is missing or corrupt.
type Damage struct {
	// Key is the store key of the object, or of the manifest if that is what is wrong.
	Key     string
	Problem string
}

// VerifyOptions say which snapshot [Verify] reads.
type VerifyOptions struct {
	Objects objstore.Store
	// Prefix and ManifestKey are as in [Options].
	Prefix, ManifestKey string
	// Manifest is the value under ManifestKey, or nil, and LogStart the changelog's first offset at the same time.
	Manifest []byte
	LogStart int64
	// Deep compares checksums, where otherwise only sizes are compared.
	Deep bool
}

// Verify returns what would keep a tablet from opening with a snapshot. Its error is one of the store. An open tablet deletes the
// files of a snapshot that it has replaced, so damage counts only if the manifest is still the same afterwards.
func Verify(ctx context.Context, o VerifyOptions) (damage []Damage, err error) {
	var m manifest
	if o.Manifest != nil {
		if err := json.Unmarshal(o.Manifest, &m); err != nil {
			return []Damage{{Key: o.ManifestKey, Problem: err.Error()}}, nil
		}
	}
	if m.Version > listVersion {
		return nil, fmt.Errorf("snapshot %s has version %d, this build reads up to %d", o.ManifestKey, m.Version, listVersion)
	}
	if m.Offset < o.LogStart {
		problem := fmt.Sprintf("it ends at offset %d, and the changelog begins at %d", m.Offset, o.LogStart)
		damage = append(damage, Damage{Key: o.ManifestKey, Problem: problem})
	}
	files, _, listErr := readList(ctx, o.Objects, o.Prefix, m)
	if errors.Is(listErr, logtablet.ErrDataLoss) { // find out which of its objects is damaged
		files = m.List.objects()
		o.Deep = true
	} else if listErr != nil {
		return nil, listErr
	}
	found, err := verifyFiles(ctx, o, files)
	if err != nil {
		return nil, err
	}
	if listErr != nil && len(found) == 0 {
		found = []Damage{{Key: m.List.Base.key(o.Prefix), Problem: listErr.Error()}}
	}
	return append(damage, found...), nil
}

func verifyFiles(ctx context.Context, o VerifyOptions, files []file) ([]Damage, error) {
	damage := make([]Damage, len(files))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentChecks)
	for i, f := range files {
		group.Go(func() error {
			problem, err := verifyFile(ctx, o, f)
			damage[i] = Damage{Key: f.key(o.Prefix), Problem: problem}
			return err
		})
	}
	err := group.Wait()
	return slices.DeleteFunc(damage, func(d Damage) bool { return d.Problem == "" }), err
}

// verifyFile returns an empty problem for a sound file.
func verifyFile(ctx context.Context, o VerifyOptions, f file) (problem string, _ error) {
	if !f.hasObject() {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	info, err := retrying(o.Objects).Head(ctx, f.key(o.Prefix))
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return "it is missing", nil
	case err != nil:
		return "", err
	case info.Size != f.Size:
		return fmt.Sprintf("it has %d bytes, but its manifest says %d", info.Size, f.Size), nil
	case !o.Deep:
		return "", nil
	}
	err = readObject(ctx, o.Objects, o.Prefix, f, io.Discard)
	if errors.Is(err, logtablet.ErrDataLoss) {
		return "its checksum differs from that in its manifest", nil
	}
	return "", err
}

// CanRewriteSnapshot reports whether the local files are sound where the snapshot is damaged. With a store in a directory they are
// not, since both are the same files.
func (t *Tablet) CanRewriteSnapshot(ctx context.Context, damage []Damage) bool {
	return t.snapshots.save(ctx, func(ctx context.Context) error { return t.snapshots.checkLocalFiles(ctx, damage) }) == nil
}

// RewriteSnapshot takes a snapshot that uses none of the damaged objects. It returns a [logtablet.ErrDataLoss], and changes nothing,
// if a local file is damaged too.
func (t *Tablet) RewriteSnapshot(ctx context.Context, damage []Damage) error {
	return t.snapshots.save(ctx, func(ctx context.Context) error {
		if err := t.snapshots.checkLocalFiles(ctx, damage); err != nil {
			return err
		}
		t.snapshots.forgetDamaged(damage)
		return t.snapshot(ctx)
	})
}

// isDamaged is true for every file if their list is damaged, since [Verify] could then check none.
func (s *snapshotStore) isDamaged(f file, damage []Damage) bool {
	key := s.o.objectKey(f)
	return slices.ContainsFunc(damage, func(d Damage) bool { return d.Key == key || isListKey(d.Key) })
}

// checkLocalFiles returns a [logtablet.ErrDataLoss] if the local copy of a damaged object is damaged too.
func (s *snapshotStore) checkLocalFiles(ctx context.Context, damage []Damage) error {
	if err := s.local.awaitDownload(ctx); err != nil {
		return err
	}
	fs := s.o.Env.fs
	for _, f := range s.files {
		name := s.local.localPath(f)
		if !f.isTable() || !s.isDamaged(f, damage) || hasContent(fs, name, f) {
			continue
		}
		if _, err := fs.Stat(name); err == nil { // otherwise a compaction has replaced it
			return fmt.Errorf("%w: the local copy of %s is damaged too", logtablet.ErrDataLoss, s.o.objectKey(f))
		}
	}
	return nil
}

// Copy is the rows that a bucket had at an offset, from outside of its snapshot. It has no tombstones.
type Copy struct {
	// Offset is the offset of the first change that it lacks, which begins a batch.
	Offset int64
	// SchemaID is the schema version of the rows.
	SchemaID int16
	// Each passes all rows to use.
	Each func(ctx context.Context, use func(arrow.RecordBatch) error) error
}

// load fills an empty database with the rows of a copy.
func (r *rowStore) load(ctx context.Context, c *Copy) error {
	return c.Each(ctx, func(rows arrow.RecordBatch) error {
		rowBytes := int64(BatchBytes(rows))/max(rows.NumRows(), 1) + entryOverhead
		step := max(min(r.bufferBytes/2, replayBytes)/rowBytes, 1)
		for from := int64(0); from < rows.NumRows(); from += step {
			part := rows.NewSlice(from, min(from+step, rows.NumRows()))
			inserts := slices.Repeat([]byte{arrowbatch.Insert}, int(part.NumRows()))
			u := r.o.updateOfRows(part, inserts, arrowbatch.Header{SchemaID: c.SchemaID})
			u.end = c.Offset
			if err := r.apply(u); err != nil {
				return err
			}
		}
		return nil
	})
}
