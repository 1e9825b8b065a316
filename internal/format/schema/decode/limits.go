package decode

import (
	"errors"
	"fmt"
)

const (
	// A record or message becomes JSON text instead of a struct if the schema has maxFields already, or if it lies deeper than
	// maxTypeDepth. Both stay within what a table takes, and keep a schema that reuses its types from expanding without bounds.
	maxFields    = 2000
	maxTypeDepth = 24
	// maxRecursion is how deep values that become JSON text may nest.
	maxRecursion = 100

	// A record may expand to baseExpansion plus expansionFactor times its size, and never beyond maxRecordBytes.
	baseExpansion   = 4 << 20
	expansionFactor = 256
	maxRecordBytes  = 128 << 20

	defaultRunBytes = 16 << 20
	maxRunBytes     = 1 << 30 // with one more record, offsets still fit 32 bits
	// maxPlans is how many compiled schemas a Decoder keeps.
	maxPlans = 64
	// maxVariants is how many variants each of them keeps.
	maxVariants = 16
)

var (
	errTruncated = errors.New("the record ends in the middle of a value")
	errExpands   = errors.New("the record declares more values than its size allows")
	errTooDeep   = fmt.Errorf("the record nests more than %d deep", maxRecursion)
	errNotUTF8   = errors.New("a string is not valid UTF-8")
)

// allowance is what the current record may still use. Readers ask before they add what the record's size does not bound.
type allowance struct {
	bytes, depth int
	// cut says that a time of the record has lost digits below a microsecond.
	cut bool
}

func newAllowance(recordBytes int) allowance {
	return allowance{bytes: min(baseExpansion+expansionFactor*recordBytes, maxRecordBytes), depth: maxRecursion}
}

func (a *allowance) spend(bytes int) error {
	a.bytes -= bytes
	if a.bytes < 0 {
		return errExpands
	}
	return nil
}

// fieldError is an error in a nested value.
type fieldError struct {
	path string
	err  error
}

func (e *fieldError) Error() string { return fmt.Sprintf("field %q: %v", e.path, e.err) }
func (e *fieldError) Unwrap() error { return e.err }

func inField(name string, err error) error {
	const maxPath = 200
	if len(name) > maxPath {
		name = name[:maxPath] + "..."
	}
	inner, nested := errors.AsType[*fieldError](err)
	if !nested {
		return &fieldError{name, err}
	}
	if len(inner.path) < maxPath {
		inner.path = name + "." + inner.path
	}
	return inner
}
