package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

const (
	// Numbers become exact fractions, so their digits and exponents cost memory.
	maxNumberBytes   = 400
	maxExponentBytes = len("e+308")
)

// decodeJSON returns the value of a JSON text, with numbers as json.Number.
func decodeJSON(text string) (any, error) {
	if err := checkJSONLimits(text); err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, fmt.Errorf("it is not JSON: %w", err)
	}
	if _, err := decoder.Token(); err != io.EOF {
		return nil, errors.New("text follows its JSON value")
	}
	return value, nil
}

func checkJSONLimits(text string) error {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	depth := 0
	for {
		token, err := decoder.Token()
		if err != nil {
			return nil // decoding reports it
		}
		switch token {
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		number, _ := token.(json.Number)
		exponent := strings.IndexAny(string(number), "eE")
		switch {
		case depth > maxDepth:
			return fmt.Errorf("it nests deeper than %d levels", maxDepth)
		case len(number) > maxNumberBytes, exponent >= 0 && len(number)-exponent > maxExponentBytes:
			return fmt.Errorf("the number %.20s is out of range", number)
		}
	}
}

// encodeJSON writes a decoded value with sorted keys and no white space.
func encodeJSON(value any) string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // what was decoded always encodes
	return strings.TrimSuffix(text.String(), "\n")
}

// compactJSON removes the white space of valid JSON.
func compactJSON(text string) string {
	var compact bytes.Buffer
	_ = json.Compact(&compact, []byte(text))
	return compact.String()
}

// countObjects returns how many objects and booleans a decoded value holds. Each may be a JSON Schema.
func countObjects(value any) (count int) {
	switch value := value.(type) {
	case bool:
		return 1
	case []any:
		for _, item := range value {
			count += countObjects(item)
		}
	case map[string]any:
		count = 1
		for _, member := range value {
			count += countObjects(member)
		}
	}
	return count
}
