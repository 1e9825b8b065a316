package registry

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// Keys in the metadata log. The subject with the empty name holds the global settings.
const (
	commitKey     = "schemas/commit" // among the catalog's durable prefixes
	appliedKey    = "schemas/applied"
	idPrefix      = "schemas/ids/"
	subjectPrefix = "schemas/subjects/"
)

func idKey(id int32) string { return idPrefix + strconv.Itoa(int(id)) }

// recordFormat is the first byte of every value. JSON follows.
const recordFormat = 1

func encodeRecord(record any) []byte {
	text, _ := json.Marshal(record) // records hold nothing that fails
	return append([]byte{recordFormat}, text...)
}

func decodeRecord(key string, value []byte, record any) error {
	if len(value) == 0 || value[0] != recordFormat {
		return fmt.Errorf("the metadata pair %q has a format that this release does not know; upgrade the node", key)
	}
	if err := json.Unmarshal(value[1:], record); err != nil {
		return fmt.Errorf("the metadata pair %q is corrupt: %w", key, err)
	}
	return nil
}

// commitRecord is the latest change. Its writes are ordered so that readers can use any prefix of them.
type commitRecord struct {
	Number uint64  `json:"number"`
	Writes []write `json:"writes"`
}

type write struct {
	Key    string          `json:"key"`
	Record json.RawMessage `json:"record"`
}

func newWrite(key string, record any) write { return write{key, encodeRecord(record)[1:]} }

// schemaRecord is what an id means. After a permanent delete only Digest is left.
type schemaRecord struct {
	// Digest covers the fingerprint, the metadata and the rules.
	Digest      uuid.UUID          `json:"digest"`
	Fingerprint uuid.UUID          `json:"fingerprint,omitzero"`
	GUID        uuid.UUID          `json:"guid,omitzero"` // the digest, unless another was imported
	Format      schema.Format      `json:"format,omitempty"`
	References  []schema.Reference `json:"references,omitempty"`
	// Body is a schemaBody, deflated: every node keeps it in memory, and a pair is smaller than the largest schema.
	Body []byte `json:"body,omitempty"`
}

type schemaBody struct {
	Text     string          `json:"text"`
	Metadata json.RawMessage `json:"metadata,omitempty"`
	RuleSet  json.RawMessage `json:"ruleSet,omitempty"`
}

func digestOf(s *schema.Schema) uuid.UUID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %q %q", s.Fingerprint(), []byte(s.Metadata), []byte(s.RuleSet)))
	return uuid.UUID(sum[:len(uuid.UUID{})])
}

// newSchemaRecord returns the record of s in the spelling of d.
func newSchemaRecord(s *schema.Schema, d schema.Definition) *schemaRecord {
	var body bytes.Buffer
	deflater, _ := flate.NewWriter(&body, flate.DefaultCompression) // the level is valid, and a buffer takes every write
	_ = json.NewEncoder(deflater).Encode(schemaBody{d.Text, d.Metadata, d.RuleSet})
	_ = deflater.Close()
	digest := digestOf(s)
	return &schemaRecord{
		Digest: digest, Fingerprint: uuid.UUID(s.Fingerprint()), GUID: digest, Format: d.Format, References: d.References, Body: body.Bytes(),
	}
}

// stored reports whether the id has a schema that is not deleted for good.
func (r *schemaRecord) stored() bool { return r != nil && r.Body != nil }

// inflaters saves 40 KiB for each schema of a list.
var inflaters = sync.Pool{New: func() any { return flate.NewReader(bytes.NewReader(nil)) }}

func (r *schemaRecord) definition() (schema.Definition, error) {
	const maxBodyBytes = 8 * schema.MaxImportBytes // escapes take up to six bytes
	inflater := inflaters.Get().(io.Reader)
	defer inflaters.Put(inflater)
	_ = inflater.(flate.Resetter).Reset(bytes.NewReader(r.Body), nil) // it never fails
	var body schemaBody
	if err := json.NewDecoder(io.LimitReader(inflater, maxBodyBytes)).Decode(&body); err != nil {
		return schema.Definition{}, fmt.Errorf("the stored schema %s is corrupt: %w", r.GUID, err)
	}
	return schema.Definition{Format: r.Format, Text: body.Text, References: r.References, Metadata: body.Metadata, RuleSet: body.RuleSet}, nil
}

// subjectRecord is a subject's versions, in ascending order, and its own settings.
type subjectRecord struct {
	Versions []Entry  `json:"versions,omitempty"`
	Settings Settings `json:"settings,omitzero"`
}

// Entry is a version of a subject without its schema.
type Entry struct {
	Version int32 `json:"version"`
	ID      int32 `json:"id"`
	Deleted bool  `json:"deleted,omitempty"` // softly
}

// with returns the record with a version added or replaced.
func (r subjectRecord) with(e Entry) subjectRecord {
	r.Versions = slices.Clone(r.Versions)
	i, found := slices.BinarySearchFunc(r.Versions, e.Version, func(e Entry, version int32) int { return int(e.Version - version) })
	if found {
		r.Versions[i] = e
	} else {
		r.Versions = slices.Insert(r.Versions, i, e)
	}
	return r
}

// nextVersion follows all versions, also soft-deleted ones. It is negative when the numbers are used up.
func (r subjectRecord) nextVersion() int32 {
	if len(r.Versions) == 0 {
		return 1
	}
	return r.Versions[len(r.Versions)-1].Version + 1
}
