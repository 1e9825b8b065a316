package decode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// Check returns why a record is not a value of a schema that it names and that is a version of the subject. A tombstone passes.
// An error says nothing about the record if it matches [ErrRegistry], or if ctx has ended.
func (d *Decoder) Check(ctx context.Context, subject string, r Record) error {
	if r.Data == nil {
		return nil
	}
	f, err := d.unframe(ctx, r)
	if err != nil {
		return err
	}
	s := f.schema
	if s == nil {
		return errors.New("it has no schema id")
	}
	if err := d.schemas.checkSubject(ctx, subject, s.ID); err != nil {
		return err
	}
	p, payload, err := d.locate(ctx, r, true)
	if err != nil {
		return err
	}
	if s.Format == schema.JSON {
		err = ValidateJSON(ctx, s, payload)
	} else {
		d.keepBuffers(p)
		_, err = p.add(payload)
		p.root.truncate(0)
	}
	if err != nil {
		return p.explain(err)
	}
	return nil
}

// ValidateJSON returns the first rule of a JSON Schema that a text breaks.
func ValidateJSON(ctx context.Context, s *schema.Schema, text []byte) error {
	if _, err := parseJSON(text); err != nil {
		return err
	}
	value, err := jsonschema.UnmarshalJSON(strings.NewReader(strings.TrimPrefix(string(text), string(byteOrderMark))))
	if err == nil {
		err = checkNumbers(value)
	}
	if err != nil {
		return err
	}
	return s.Validate(ctx, value, len(text))
}

// checkNumbers refuses what the validator would expand into a fraction of thousands of digits.
func checkNumbers(value any) error {
	const maxExponentDigits = 3
	switch value := value.(type) {
	case json.Number:
		_, exponent, _ := strings.Cut(strings.ToLower(string(value)), "e")
		if len(value) > maxDecimalDigits || len(strings.TrimLeft(exponent, "+-0")) > maxExponentDigits {
			return fmt.Errorf("the number %s is out of range", arrowtext.Quote(string(value)))
		}
	case []any:
		for _, element := range value {
			if err := checkNumbers(element); err != nil {
				return err
			}
		}
	case map[string]any:
		for _, member := range value {
			if err := checkNumbers(member); err != nil {
				return err
			}
		}
	}
	return nil
}
