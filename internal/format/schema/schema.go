// Package schema parses Avro, Protobuf and JSON schemas with their references, and declares where readers of records find them.
package schema

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"uuid"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/twmb/avro"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

// Format is a schema language, named as in the registry's API.
type Format string

// The formats.
const (
	Avro     Format = "AVRO"
	Protobuf Format = "PROTOBUF"
	JSON     Format = "JSON"
)

// Reference binds a name that a schema uses (an Avro type, a Protobuf import, a JSON Schema $ref) to a version of a subject.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// Definition is a schema as a client sends it.
type Definition struct {
	Format Format
	// Text is the source. For Protobuf it may also be a FileDescriptorProto in base64.
	Text       string
	References []Reference
	// Metadata and RuleSet are JSON objects, or nil, that clients interpret. The registry only stores them.
	Metadata, RuleSet json.RawMessage
}

// Schema is a parsed schema with its references resolved. It is immutable and safe for concurrent use.
type Schema struct {
	// ID and GUID are zero unless the schema came from a [Source].
	ID   int32
	GUID uuid.UUID
	Definition

	// Flaw, which matches [ErrInvalid], is why the schema cannot be registered. An import takes it all the same, and it stays usable
	// as far as it could be parsed.
	Flaw error

	// One of these is set, according to Format, unless the schema is [Schema.Opaque].
	Avro     *avro.Schema
	Protobuf protoreflect.FileDescriptor
	JSON     *jsonschema.Schema
	// AvroType is set with Avro.
	AvroType *avrotype.Type

	imports     []*Schema // of References, in their order
	normal      string
	fingerprint Fingerprint
	avroText    string // what Avro was parsed from, which lacks what the library refuses
	jsonDraft   *jsonschema.Draft
	// patternBytes is about how much memory the patterns of a JSON Schema take.
	patternBytes int
	validators   *sync.Pool // of *validator
}

// Opaque returns an error if only the text of the schema is known, so that it can neither be compared nor decode a record.
func (s *Schema) Opaque() error {
	if s.Avro != nil || s.Protobuf != nil || s.JSON != nil {
		return nil
	}
	return fmt.Errorf("the registry holds it only as text: %v", s.Flaw)
}

// Version is a version of a subject.
type Version struct {
	Subject string
	Version int32
	ID      int32
	GUID    uuid.UUID
	Definition
	// Deleted says that the version is soft-deleted.
	Deleted bool
}

// ErrNotFound matches the error of a [Source] for an id, GUID or subject that the registry does not have. Any other error
// says nothing about the schema: try again.
var ErrNotFound = errors.New("schema not found")

// ErrHidden is the error of a [Source] for a schema that the caller may not read. It matches [ErrNotFound].
var ErrHidden = fmt.Errorf("%w: reading it needs Describe on the topic of one of its subjects", ErrNotFound)

// MaxHistory bounds the result of [Source.History].
const MaxHistory = 100

// Source finds registered schemas. Unless it says so it checks no rights. It caches what it has parsed, and is safe for concurrent use.
// It reports [ErrNotFound] only if the schema was absent at some time after the call began.
type Source interface {
	// ByID returns the schema with an id, also if it is soft-deleted.
	ByID(ctx context.Context, id int32) (*Schema, error)
	// ByGUID is ByID for the GUID that a record header carries.
	ByGUID(ctx context.Context, guid uuid.UUID) (*Schema, error)
	// Latest returns the newest version of a subject that is not deleted. A version that was just added may be missed.
	Latest(ctx context.Context, subject string) (*Schema, error)
	// History returns up to [MaxHistory] of the latest versions of a subject that are not deleted, from the oldest on, and none if
	// there is no such subject. The caller owns the slice.
	History(ctx context.Context, subject string) ([]*Schema, error)
	// InSubject reports whether a version of the subject that is not deleted has the id.
	InSubject(ctx context.Context, subject string, id int32) (bool, error)
}
