package schema

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Limits of a schema. They are checked before it is parsed.
const (
	// MaxTextBytes is the longest text that is parsed.
	MaxTextBytes = 1 << 20
	// MaxImportBytes is the longest that is kept as an opaque schema. Other registries can be set to take more than MaxTextBytes.
	MaxImportBytes = 4 << 20
	// MaxReferences bounds the schemas that one refers to, directly or not.
	MaxReferences = 200

	maxReferencedBytes = 4 << 20
	maxDepth           = 100 // of brackets and braces
	// maxNameBytes bounds the full names of all that a schema declares. The parsers spell each one out, so a long namespace or key
	// with many members below it would take gigabytes.
	maxNameBytes = 16 << 20
	// maxFlawBytes cuts the parsers' errors, which list every fault.
	maxFlawBytes = 2000
)

var (
	// ErrInvalid matches the error of [Parse] for a definition that is wrong.
	ErrInvalid = errors.New("invalid schema")
	// ErrTooLarge matches the error of [Parse] for a text above [MaxImportBytes], and the flaw of one above [MaxTextBytes].
	ErrTooLarge = errors.New("schema too large")
)

var errLongNames = fmt.Errorf("its full names, each with all that encloses it, take more than %d MiB", maxNameBytes>>20)

// Resolver returns the schema that a reference names. It must come from [Parse].
type Resolver func(Reference) (*Schema, error)

// Fingerprint is equal for definitions that differ only in spelling: white space, the order of JSON keys, long or short names,
// Protobuf as text or as a descriptor. It covers what references resolve to, but neither metadata nor rules.
type Fingerprint [16]byte

// Parse parses a definition. It reads no file and fetches no URL. resolve may be nil if there are no references; its errors are
// returned wrapped. All others match [ErrInvalid] or [ErrTooLarge], and are for what no registry would hold. Whoever takes new schemas
// must also check [Schema.Flaw].
func Parse(d Definition, resolve Resolver) (*Schema, error) { return ParseWithin(d, resolve, 0) }

// ParseWithin is [Parse], but fails with [ErrTooLarge] if the [Definition.Cost] with all references is above a positive maxBytes.
func ParseWithin(d Definition, resolve Resolver, maxBytes int64) (*Schema, error) {
	switch {
	case len(d.Text) > MaxImportBytes:
		return nil, tooLarge(d.Text)
	case strings.TrimSpace(d.Text) == "":
		return nil, fmt.Errorf("%w: it is empty", ErrInvalid)
	case !utf8.ValidString(d.Text):
		return nil, fmt.Errorf("%w: it is not UTF-8", ErrInvalid)
	}
	s := &Schema{Definition: d}
	s.Text = strings.TrimPrefix(s.Text, "\uFEFF")
	if err := s.resolveReferences(resolve); err != nil {
		return nil, err
	}
	if maxBytes > 0 && s.totalCost() > maxBytes {
		return nil, fmt.Errorf("%w: parsing it may take %d MiB, and the server's --memory-limit allows %d", ErrTooLarge, s.totalCost()>>20, maxBytes>>20)
	}
	s.normal = s.Text
	if len(d.Text) > MaxTextBytes {
		s.Flaw = tooLarge(d.Text)
	} else if err := s.parse(); err != nil {
		s.Flaw = nil // this one says why the schema is opaque
		s.noteFlaw(err)
	}
	if s.Opaque() != nil && !s.resemblesFormat() {
		return nil, s.Flaw
	}
	s.fingerprint = s.computeFingerprint()
	return s, nil
}

func tooLarge(text string) error {
	return fmt.Errorf("%w: it has %d bytes, and the limit is %d, or %d for an import", ErrTooLarge, len(text), MaxTextBytes, MaxImportBytes)
}

// noteFlaw keeps the first flaw. err may be nil.
func (s *Schema) noteFlaw(err error) {
	if err != nil && s.Flaw == nil {
		s.Flaw = fmt.Errorf("%w: %.*s", ErrInvalid, maxFlawBytes, err.Error())
	}
}

// resemblesFormat reports whether another registry's parser may have taken a text that this one does not.
func (s *Schema) resemblesFormat() bool {
	switch s.Format {
	case Avro, JSON:
		return json.Valid([]byte(s.Text))
	case Protobuf:
		if len(s.Text) > MaxTextBytes { // too costly to decode
			return true
		}
		_, err := decodeDescriptor(s.Text)
		return err == nil || !isBase64(s.Text)
	}
	return false
}

func (s *Schema) resolveReferences(resolve Resolver) error {
	if len(s.References) > MaxReferences {
		return fmt.Errorf("%w: it has more than %d references", ErrInvalid, MaxReferences)
	}
	for _, ref := range s.References {
		if ref.Name == "" || ref.Subject == "" || resolve == nil {
			return fmt.Errorf("%w: a reference needs a name, and a subject and version of the registry", ErrInvalid)
		}
		imported, err := resolve(ref)
		if err != nil {
			return fmt.Errorf("reference %q: %w", ref.Name, err)
		}
		if imported.Format != s.Format {
			return fmt.Errorf("%w: reference %q is %s, not %s", ErrInvalid, ref.Name, imported.Format, s.Format)
		}
		s.imports = append(s.imports, imported)
	}
	return nil
}

func (s *Schema) parse() error {
	dependencies := s.dependencies()
	if len(dependencies) > MaxReferences || s.TextBytes()-len(s.Text) > maxReferencedBytes {
		return fmt.Errorf("it refers to more than %d schemas or %d bytes", MaxReferences, maxReferencedBytes)
	}
	for _, d := range dependencies {
		if err := d.Opaque(); err != nil {
			return fmt.Errorf("reference %q: %w", d.name, err)
		}
	}
	switch s.Format {
	case Avro:
		return s.parseAvro(dependencies)
	case Protobuf:
		return s.parseProtobuf(dependencies)
	case JSON:
		return s.parseJSON(dependencies)
	}
	return fmt.Errorf("its type is AVRO, PROTOBUF or JSON, not %q", s.Format)
}

// dependency is a schema under the name by which another refers to it.
type dependency struct {
	name string
	*Schema
}

// dependencies returns what s refers to, directly or not, each after its own dependencies. Of several with one name, only the
// first is returned.
func (s *Schema) dependencies() []dependency {
	var all []dependency
	seen := map[string]bool{}
	var visit func(*Schema)
	visit = func(from *Schema) {
		for i, imported := range from.imports {
			name := from.References[i].Name
			if !seen[name] {
				seen[name] = true
				visit(imported)
				all = append(all, dependency{name, imported})
			}
		}
	}
	visit(s)
	return all
}

// TextBytes is the size of the schema's text and of all that it refers to.
func (s *Schema) TextBytes() int {
	size := len(s.Text)
	for _, d := range s.dependencies() {
		size += len(d.Text)
	}
	return size
}

// Fingerprint returns the schema's identity.
func (s *Schema) Fingerprint() Fingerprint { return s.fingerprint }

func (s *Schema) computeFingerprint() Fingerprint {
	var references []string
	for i, ref := range s.References {
		references = append(references, fmt.Sprintf("%q %q %d %x", ref.Name, ref.Subject, ref.Version, s.imports[i].fingerprint))
	}
	slices.Sort(references)
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %q %s", s.Format, references, s.normal))
	return Fingerprint(sum[:len(Fingerprint{})])
}

// Source returns the text for people to read. Protobuf that was given as a descriptor is printed.
func (s *Schema) Source() (string, error) {
	if s.Protobuf != nil && isBase64(s.Text) {
		return s.printProtobuf()
	}
	return s.Text, nil
}

// IsSource reports whether the text is known to be what [Schema.Source] returns.
func (d Definition) IsSource() bool { return d.Format != Protobuf || !isBase64(d.Text) }

// Normalized returns the definition in the spelling that it shares with all of the same fingerprint.
func (s *Schema) Normalized() Definition {
	d := s.Definition
	d.Text = s.normal
	d.References = slices.SortedStableFunc(slices.Values(d.References), func(a, b Reference) int { return cmp.Compare(a.Name, b.Name) })
	return d
}

// Serialized returns a Protobuf schema as a FileDescriptorProto in base64, and an opaque one or any other as its text.
func (s *Schema) Serialized() string {
	if s.Format == Protobuf {
		return s.normal
	}
	return s.Text
}
