// Package wire holds the documents and error codes of Confluent's schema registry API, for the server and the client.
package wire

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// ContentType is the media type of requests and responses.
const ContentType = "application/vnd.schemaregistry.v1+json"

// Latest is the version number that stands for a subject's newest.
const Latest = -1

// Error codes. The first three digits are the HTTP status.
const (
	BadRequest            = 400
	Forbidden             = 40301
	SubjectNotFound       = 40401
	VersionNotFound       = 40402
	SchemaNotFound        = 40403
	SubjectSoftDeleted    = 40404
	SubjectNotSoftDeleted = 40405
	VersionSoftDeleted    = 40406
	VersionNotSoftDeleted = 40407
	ConfigNotSet          = 40408
	ModeNotSet            = 40409
	Incompatible          = 409
	Unsupported           = 422
	InvalidSchema         = 42201
	InvalidVersion        = 42202
	InvalidCompatibility  = 42203
	InvalidMode           = 42204
	NotPermitted          = 42205
	ReferenceExists       = 42206
	InvalidSubject        = 42208
	SchemaTooLarge        = 42209
	StoreError            = 50001
	Timeout               = 50002
)

// Error is the body of a refusal.
type Error struct {
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

// Errorf returns an [*Error].
func Errorf(code int, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Message }

// Is makes the errors for what is absent match [schema.ErrNotFound].
func (e *Error) Is(target error) bool {
	return target == schema.ErrNotFound && SubjectNotFound <= e.Code && e.Code <= SchemaNotFound
}

// Status returns the HTTP status.
func (e *Error) Status() int {
	if e.Code >= 10000 {
		return e.Code / 100
	}
	return e.Code
}

// Schema is a schema in a request or a response. Each call uses some of the fields.
type Schema struct {
	Subject    string             `json:"subject,omitempty"`
	Version    int32              `json:"version,omitempty"`
	ID         int32              `json:"id,omitempty"`
	GUID       string             `json:"guid,omitempty"`
	Type       schema.Format      `json:"schemaType,omitempty"` // Avro if empty
	References []schema.Reference `json:"references,omitempty"`
	Metadata   json.RawMessage    `json:"metadata,omitempty"`
	RuleSet    json.RawMessage    `json:"ruleSet,omitempty"`
	Text       string             `json:"schema"`
	Deleted    bool               `json:"deleted,omitempty"`
}

// Encode returns the document of a version.
func Encode(v schema.Version) Schema {
	s := Schema{
		Subject: v.Subject, Version: v.Version, ID: v.ID, Deleted: v.Deleted,
		Type: v.Format, References: v.References, Metadata: v.Metadata, RuleSet: v.RuleSet, Text: v.Text,
	}
	if v.GUID != uuid.Nil() {
		s.GUID = v.GUID.String()
	}
	return s
}

// Decode returns the version that a document describes.
func (s Schema) Decode() (schema.Version, error) {
	v := schema.Version{
		Subject: s.Subject, Version: s.Version, ID: s.ID, Deleted: s.Deleted,
		Format: cmp.Or(s.Type, schema.Avro), Text: s.Text, References: s.References,
	}
	var err error
	if s.GUID != "" {
		if v.GUID, err = uuid.Parse(s.GUID); err != nil {
			return v, Errorf(InvalidSchema, "guid: %v", err)
		}
	}
	if v.Metadata, err = normalizeObject(s.Metadata); err != nil {
		return v, Errorf(InvalidSchema, "metadata is not a JSON object")
	}
	if v.RuleSet, err = normalizeObject(s.RuleSet); err != nil {
		return v, Errorf(InvalidSchema, "ruleSet is not a JSON object")
	}
	return v, nil
}

// normalizeObject sorts an object's keys and drops empty members, which clients spell differently. Nothing left is nil.
func normalizeObject(raw json.RawMessage) (json.RawMessage, error) {
	if len(raw) == 0 {
		return nil, nil
	}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	var object map[string]any
	if err := decoder.Decode(&object); err != nil {
		return nil, err
	}
	for key, value := range object {
		list, isList := value.([]any)
		members, isObject := value.(map[string]any)
		if value == nil || (isList && len(list) == 0) || (isObject && len(members) == 0) {
			delete(object, key)
		}
	}
	if len(object) == 0 {
		return nil, nil
	}
	return json.Marshal(object)
}

// SubjectVersion names a version.
type SubjectVersion struct {
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// Verdict is the answer to a test of compatibility.
type Verdict struct {
	Compatible bool     `json:"is_compatible"`
	Messages   []string `json:"messages"`
}
