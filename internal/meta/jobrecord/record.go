// Package jobrecord keeps the definitions and the progress of background jobs in the metadata, as JSON.
//
// A key is replaced only if it still has the version at which it was read, so two nodes cannot overwrite each other's changes.
package jobrecord

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

const (
	currentFormat = 1
	callTimeout   = time.Minute
)

// Record is embedded as the first field of a document whose format has a version.
type Record struct {
	FormatVersion format `json:"v"`
	// Version is the version of the key when the document was loaded or saved, or 0 if it is not stored yet.
	Version uint64 `json:"-"`
}

func (r *Record) record() *Record { return r }

// Document is a pointer to a struct that embeds a [Record].
type Document interface{ record() *Record }

type format int

// MarshalJSON gives every document the format of this build, so that no writer can forget to.
func (format) MarshalJSON() ([]byte, error) { return json.Marshal(currentFormat) }

// Encode returns the JSON of plain data, which cannot fail.
func Encode(value any) []byte {
	text, _ := json.Marshal(value)
	return text
}

// Read decodes a key and returns its version. If that is 0, the key is absent and value is unchanged.
func Read(view *meta.State, key string, value any) (version uint64, err error) {
	kv, exists := view.Get(key)
	if !exists {
		return 0, nil
	}
	if err := json.Unmarshal(kv.Value, value); err != nil {
		return 0, fmt.Errorf("metadata key %s: %w", key, err)
	}
	return kv.Version, nil
}

// Load is [Read] for a document, and refuses one of another format.
func Load(view *meta.State, key string, d Document) (found bool, err error) {
	r := d.record()
	r.Version, err = Read(view, key, d)
	found = r.Version != 0
	isNewer := r.FormatVersion > currentFormat // which also explains fields that could not be decoded
	if isNewer || (found && r.FormatVersion != currentFormat) {
		return false, fmt.Errorf("metadata key %s has version %d, this build reads %d", key, r.FormatVersion, currentFormat)
	}
	return found, err
}

// Names returns the keys with a prefix, in order and without it.
func Names(view *meta.State, prefix string) (names []string) {
	for key := range view.List(prefix) {
		names = append(names, strings.TrimPrefix(key, prefix))
	}
	return names
}

// ChangedNames is [Names] for the keys that were created, changed or deleted since an earlier state.
func ChangedNames(earlier, view *meta.State, prefix string) (names []string) {
	for key := range view.ChangedKeys(earlier, prefix) {
		names = append(names, strings.TrimPrefix(key, prefix))
	}
	return names
}

// Put returns the command that sets a key, whatever its version is.
func Put(key string, value any) meta.PutKv { return meta.PutKv{Key: key, Value: Encode(value)} }

// Deletes returns the commands that remove some keys.
func Deletes(keys ...string) (commands []meta.DeleteKv) {
	for _, key := range keys {
		commands = append(commands, meta.DeleteKv{Key: key})
	}
	return commands
}

// Remove durably deletes some keys in their order, whatever their versions are. After an error, the first ones may be gone.
func Remove(ctx context.Context, log *meta.Log, keys ...string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for some := range slices.Chunk(keys, meta.MaxCommands) {
		var commands []meta.Command
		for _, key := range some {
			commands = append(commands, meta.DeleteKv{Key: key})
		}
		if _, err := log.Propose(ctx, commands...); err != nil {
			return err
		}
	}
	return nil
}

// Swap durably sets a key that is at a version, where 0 means absent, and returns the new version. If the key is at another, the
// error is conflict. After any other error the outcome is unknown. With an error, it returns the given version.
func Swap(ctx context.Context, log *meta.Log, key string, version uint64, value any, conflict error) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	result, err := log.Do(ctx, meta.CasKv{Key: key, Expected: version, Value: Encode(value)})
	if err != nil {
		return version, err
	}
	if !result.Swapped {
		return version, conflict
	}
	return result.Version, nil
}

// Save is [Swap] for a document, which gets the new version.
func Save(ctx context.Context, log *meta.Log, key string, d Document, conflict error) (err error) {
	r := d.record()
	r.FormatVersion = currentFormat
	r.Version, err = Swap(ctx, log, key, r.Version, d, conflict)
	return err
}

// CatchUp makes this node's metadata as new as any that another node has acted on.
func CatchUp(ctx context.Context, log *meta.Log) error {
	if !log.View().Clustered() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return log.CatchUp(ctx)
}
