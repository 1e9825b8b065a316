package convert

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// A tombstone has only a key, which alone does not show what it means: a topic keyed by customer may fill a table keyed by order,
// and the four bytes of an integer may also be text. So a converter compares the keys of records that have values with the primary
// keys of their rows, and reads a tombstone only in a form that has matched all of the latest.

const (
	// keyEvidenceRecords is how many of the latest compared records count. So a stray record does not decide for ever.
	keyEvidenceRecords = 32
	// keySamples bounds the records of one call that are compared, since decoding every key would slow an ingestion.
	keySamples = 8
)

// keyForm is a way in which a record's key can give the primary key.
type keyForm int

const (
	// decodedKey is text, JSON or a value with a schema.
	decodedKey keyForm = iota
	// integerKey is a big-endian integer, as Kafka's serializers write a Short, an Integer or a Long.
	integerKey
)

var (
	errUnrelatedKey = errors.New("the keys of the latest records with a value were not their primary keys, so this one names no row")
	errNoIntegerKey = errors.New("it is not an integer of 2, 4 or 8 bytes, as the keys of the latest records with a value were")
)

// KeyEvidence is what records with values have shown about their keys. An ingestion stores it with its progress. While it is
// zero, the key of a tombstone is decoded as text, JSON or by its schema.
type KeyEvidence struct {
	// Records counts the compared records, up to keyEvidenceRecords.
	Records int `json:"records"`
	// Decoded and Integer count the latest of them whose keys gave their primary keys in that form.
	Decoded int `json:"decoded"`
	Integer int `json:"integer"`
}

func (e *KeyEvidence) add(isDecoded, isInteger bool) {
	extend := func(streak int, matches bool) int {
		if !matches {
			return 0
		}
		return min(streak+1, keyEvidenceRecords)
	}
	e.Records = extend(e.Records, true)
	e.Decoded = extend(e.Decoded, isDecoded)
	e.Integer = extend(e.Integer, isInteger)
}

func (e *KeyEvidence) form() (_ keyForm, isRelated bool) {
	if e.Decoded == e.Records {
		return decodedKey, true
	}
	return integerKey, e.Integer == e.Records
}

// UseKeyEvidence makes [Converter.Assemble] consult and update evidence that outlives the converter.
func (c *Converter) UseKeyEvidence(e *KeyEvidence) { c.keyEvidence = e }

// learnKeyForm compares the keys of some records with their rows, which are all that the assembly has so far. columns are the fields of
// the primary key that a key must give. Debezium's keys have their own checks.
func (a *assembly) learnKeyForm(ctx context.Context, columns []arrow.Field) {
	if a.debezium() {
		return
	}
	want := a.samplePrimaryKeys()
	var samples []int32
	for index := range want {
		samples = append(samples, index)
	}
	slices.Sort(samples)
	asInteger, err := a.matchKeys(ctx, integerKey, samples, columns, want)
	if err != nil {
		return
	}
	others := slices.DeleteFunc(slices.Clone(samples), func(index int32) bool { return asInteger[index] })
	asDecoded, err := a.matchKeys(ctx, decodedKey, others, columns, want)
	if err != nil { // as when a registry does not answer, which shows nothing and must not hold up the rows
		return
	}
	for _, index := range samples {
		a.keyEvidence.add(asDecoded[index], asInteger[index])
	}
}

// samplePrimaryKeys returns the encoded primary keys of a few rows whose records have keys, by the index of the record.
func (a *assembly) samplePrimaryKeys() map[int32][]byte {
	rows := 0
	for _, part := range a.parts {
		rows += len(part.Index)
	}
	stride := (rows + keySamples - 1) / keySamples
	samples := map[int32][]byte{}
	untilNext := 0
	for _, part := range slices.Backward(a.parts) {
		keys := rowcodec.NewKeys(part.Rows, arrowcast.Names(a.key))
		for row, index := range slices.Backward(part.Index) {
			untilNext--
			if untilNext <= 0 && len(a.records[index].Key) > 0 {
				samples[index] = keys.Append(nil, row)
				untilNext = stride
			}
		}
	}
	return samples
}

// matchKeys returns the records whose keys, read in a form, give the wanted primary keys.
func (a *assembly) matchKeys(ctx context.Context, form keyForm, index []int32, columns []arrow.Field, want map[int32][]byte) (map[int32]bool, error) {
	if len(index) == 0 {
		return nil, nil
	}
	trial := &assembly{Converter: a.Converter, records: a.records, table: a.table, key: a.key}
	if err := trial.addKeysOf(ctx, form, index, columns); err != nil {
		return nil, err
	}
	matches := map[int32]bool{}
	for _, part := range trial.parts {
		keys := rowcodec.NewKeys(part.Rows, arrowcast.Names(a.key))
		for row, at := range part.Index {
			matches[at] = bytes.Equal(keys.Append(nil, row), want[at])
		}
	}
	return matches, nil
}

// addTombstones adds a delete or a failure for each.
func (a *assembly) addTombstones(ctx context.Context, index []int32, columns []arrow.Field) error {
	form, isRelated := a.keyEvidence.form()
	if !isRelated {
		a.add(nil, Part{Index: index}.Fail(errUnrelatedKey))
		return nil
	}
	return a.addKeysOf(ctx, form, index, columns)
}

// addKeysOf adds a row with only the primary key for each record whose key gives one in a form, and a failure for each other.
func (a *assembly) addKeysOf(ctx context.Context, form keyForm, index []int32, columns []arrow.Field) error {
	records := a.records
	if form == integerKey {
		records, index = a.withDecimalKeys(index, len(columns))
	}
	if len(index) == 0 {
		return nil
	}
	keys, err := a.readKeys(ctx, records, index, columns)
	if err != nil {
		return err
	}
	a.add(nil, keys.Failures)
	for _, part := range keys.Rows {
		a.addKeys(part)
	}
	return nil
}

// withDecimalKeys returns the records with the integer keys among index written as text, and those indices. The others fail, as all
// do if the key must give several columns.
func (a *assembly) withDecimalKeys(index []int32, columns int) (records []Record, integers []int32) {
	for _, at := range index {
		number, isInteger := bigEndian(a.records[at].Key)
		if !isInteger || columns > 1 {
			a.add(nil, []Failure{{Index: at, Err: errNoIntegerKey}})
			continue
		}
		if records == nil {
			records = make([]Record, len(a.records))
		}
		records[at].Key = strconv.AppendInt(nil, number, 10)
		integers = append(integers, at)
	}
	return records, integers
}

func bigEndian(key []byte) (number int64, isInteger bool) {
	switch len(key) {
	case 2:
		return int64(int16(binary.BigEndian.Uint16(key))), true
	case 4:
		return int64(int32(binary.BigEndian.Uint32(key))), true
	case 8:
		return int64(binary.BigEndian.Uint64(key)), true
	}
	return 0, false
}
