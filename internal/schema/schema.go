// Package schema parses Avro, Protobuf and JSON schemas with their references, and declares where readers of records find them.
package schema

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/google/uuid"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/twmb/avro"
	"google.golang.org/protobuf/reflect/protoreflect"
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

	// Exactly one of these is set, according to Format.
	Avro     *avro.Schema
	Protobuf protoreflect.FileDescriptor
	JSON     *jsonschema.Schema

	imports     []*Schema // of References, in their order
	normal      string
	fingerprint Fingerprint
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

// Source finds registered schemas. Unless it says so it checks no rights. It caches what it has parsed, and is safe for concurrent use.
// It reports [ErrNotFound] only if the schema was absent at some time after the call began.
type Source interface {
	// ByID returns the schema with an id, also if it is soft-deleted.
	ByID(ctx context.Context, id int32) (*Schema, error)
	// ByGUID is ByID for the GUID that a record header carries.
	ByGUID(ctx context.Context, guid uuid.UUID) (*Schema, error)
	// Latest returns the newest version of a subject that is not deleted. A version that was just added may be missed.
	Latest(ctx context.Context, subject string) (*Schema, error)
	// InSubject reports whether a version of the subject that is not deleted has the id.
	InSubject(ctx context.Context, subject string, id int32) (bool, error)
}
