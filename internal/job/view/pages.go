package view

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// A checkpoint or request has the offsets of every bucket that its view reads, and a round changes few of them. So
// those of all but the newest partitions are stored in pages. A page is named after its content, and is
// written and deleted together with the record that names it.

const (
	pagePartitions = 32
	maxPageBuckets = meta.MaxBuckets
)

func pagePrefix(recordKey string) string { return "view-pages/" + recordKey + "/" }

// record is a checkpoint or a request.
type record[R any] interface {
	// withPositions returns a copy in which each position of a source is converted.
	withPositions(convert func(position) position) R
}

func (m moment) withPositions(convert func(position) position) moment {
	m = maps.Clone(m)
	for name, p := range m {
		m[name] = convert(p)
	}
	return m
}

func (r request) withPositions(convert func(position) position) request {
	r.Tables = r.Tables.withPositions(convert)
	return r
}

func (c checkpoint) withPositions(convert func(position) position) checkpoint {
	c.Sources = c.Sources.withPositions(convert)
	c.Upstream = c.Upstream.withPositions(convert)
	if c.LastWhole != nil {
		c.LastWhole = &snapshot{View: c.LastWhole.View, Inputs: c.LastWhole.Inputs.withPositions(convert)}
	}
	c.Kept = slices.Clone(c.Kept)
	for i, kept := range c.Kept {
		c.Kept[i].Inputs = kept.Inputs.withPositions(convert)
	}
	return c
}

// paged returns a position in its stored form, and adds its pages by their names.
func (p position) paged(pages map[string][]byte) position {
	add := func(content any) (name string) {
		value := jobrecord.Encode(content)
		sum := sha256.Sum256(value)
		name = base64.RawURLEncoding.EncodeToString(sum[:12])
		pages[name] = value
		return name
	}
	var names []string
	page := map[bucket]span{}
	buckets := p.sorted()
	for i, b := range buckets {
		beginsGroup := i > 0 && b.partition/pagePartitions != buckets[i-1].partition/pagePartitions
		if beginsGroup || len(page) == maxPageBuckets {
			names = append(names, add(page))
			clear(page)
		}
		page[b] = p.Buckets[b]
	}
	p.Buckets = page
	if len(names) > 0 {
		p.Pages = add(names)
	}
	return p
}

// loadRecord returns a record with the buckets of its pages, and the version of its key, which is 0 if it is absent.
func loadRecord[R record[R]](state *meta.State, key string) (r R, version uint64, err error) {
	version, err = jobrecord.Read(state, key, &r)
	read := func(name string, content any) {
		found, pageErr := jobrecord.Read(state, pagePrefix(key)+name, content)
		if found == 0 {
			err = cmp.Or(err, pageErr, fmt.Errorf("metadata key %s%s is missing", pagePrefix(key), name))
		}
	}
	r = r.withPositions(func(p position) position {
		var names []string
		if p.Pages != "" {
			read(p.Pages, &names)
		}
		for _, name := range names {
			read(name, &p.Buckets) // which adds to the map
		}
		p.Pages = ""
		return p
	})
	return r, version, err
}

// replaceRecord returns the command that stores a record if its key is at a version. The state is no older than that version.
func replaceRecord[R record[R]](state *meta.State, key string, version uint64, r R) meta.ChangeTables {
	pages := map[string][]byte{}
	r = r.withPositions(func(p position) position { return p.paged(pages) })
	command := tablejob.Replace(key, version, r).Command
	for _, name := range jobrecord.Names(state, pagePrefix(key)) {
		if pages[name] == nil {
			command.Delete = append(command.Delete, meta.DeleteKv{Key: pagePrefix(key) + name})
		}
		delete(pages, name)
	}
	for name, value := range pages {
		command.Put = append(command.Put, meta.PutKv{Key: pagePrefix(key) + name, Value: value})
	}
	return command
}

// saveRecord is [jobrecord.Swap] for a record. Nothing has changed if the error is errOtherOwner or errTooManyBuckets.
func saveRecord[R record[R]](ctx context.Context, log *meta.Log, key string, version uint64, r R) error {
	command := replaceRecord(log.View(), key, version, r)
	if len(command.Put[0].Value) > meta.MaxValueBytes {
		return errTooManyBuckets
	}
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	_, err := log.Do(ctx, command)
	switch {
	case errors.Is(err, meta.ConfigConflict):
		return errOtherOwner
	case errors.Is(err, meta.ErrTooLarge):
		return errTooManyBuckets
	}
	return err
}

// deletePages returns the commands that remove the pages of some records.
func deletePages(state *meta.State, recordKeys ...string) (commands []meta.DeleteKv) {
	for _, recordKey := range recordKeys {
		for key := range state.List(pagePrefix(recordKey)) {
			commands = append(commands, meta.DeleteKv{Key: key})
		}
	}
	return commands
}
