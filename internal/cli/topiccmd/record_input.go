package topiccmd

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/cli"
)

// records returns the records to write, from the source that the flags name. An error ends the sequence.
func (f *produceFlags) records(c *cobra.Command, files []string) (iter.Seq2[inputRecord, error], error) {
	headers, err := parseHeaders(c, f.headers)
	if err != nil {
		return nil, err
	}
	delimiter, err := unescapeAll(f.delimiter)
	if err != nil || delimiter == "" {
		return nil, cli.Usagef(c, "--delimiter cannot be %q: it is one byte or more, with escapes such as \\n, \\0 and \\x1e", f.delimiter)
	}
	if err := cmp.Or(checkNull(c, f.nullValue), cli.Exclusive(c, "key", "key-delimiter"), cli.Exclusive(c, "partition", "keep-partitions")); err != nil {
		return nil, err
	}
	if f.keepPartitions && f.input != "json" {
		return nil, cli.Usagef(c, "--keep-partitions goes with --input json")
	}
	if f.partition < -1 {
		return nil, cli.Usagef(c, "--partition is -1 or more, not %d", f.partition)
	}
	if text, err := unescapeAll(f.keyDelimiter); err == nil { // otherwise its backslashes are meant as they are
		f.keyDelimiter = text
	}
	in := splitter{in: c.InOrStdin(), delimiter: delimiter, text: !c.Flags().Changed("delimiter"), maxBytes: int(f.maxBytes)}
	in.warn = func(text string) { cli.Warnf(c, "%s", text) }
	m := recordMaker{c: c, warned: new(sync.Once), f: f, headers: headers, hasKey: c.Flags().Changed("key"), hasNull: c.Flags().Changed("null")}
	switch {
	case f.tombstone:
		if !m.hasKey || len(files) > 0 || f.input != "lines" {
			return nil, cli.Usagef(c, "--tombstone goes with --key, and with neither files nor --input")
		}
		return func(yield func(inputRecord, error) bool) {
			yield(inputRecord{Record: m.new(nil), file: "--tombstone"}, nil)
		}, nil
	case len(files) > 0:
		if f.input != "lines" || f.keyDelimiter != "" || !in.text || m.hasNull {
			return nil, cli.Usagef(c, "a file is one record's value: leave out --input, --delimiter, --key-delimiter and --null, "+
				"or read its lines with < FILE")
		}
		return m.fromFiles(files), nil
	case f.input == "lines":
		return m.fromPieces(in.pieces, m.fromLine), nil
	case f.input == "json":
		if f.keyDelimiter != "" || m.hasNull {
			return nil, cli.Usagef(c, "--input json says what is key and what is null: leave out --key-delimiter and --null")
		}
		if in.text {
			return m.fromPieces(in.jsonValues, m.fromJSON), nil
		}
		return m.fromPieces(in.pieces, m.fromJSON), nil
	}
	return nil, cli.Usagef(c, "--input is lines or json, not %q", f.input)
}

// recordMaker makes records from input.
type recordMaker struct {
	c               *cobra.Command
	warned          *sync.Once // of an implausible timestamp
	f               *produceFlags
	headers         []kgo.RecordHeader
	hasKey, hasNull bool
}

// new returns a record with the attributes that the flags set for all.
func (m recordMaker) new(value []byte) *kgo.Record {
	r := &kgo.Record{Headers: m.headers, Partition: m.f.partition, Value: value}
	if m.hasKey {
		r.Key = []byte(m.f.key)
	}
	return r
}

func (m recordMaker) fromLine(line []byte) (*kgo.Record, error) {
	var key []byte
	if m.f.keyDelimiter != "" {
		before, after, ok := bytes.Cut(line, []byte(m.f.keyDelimiter))
		if !ok {
			return nil, fmt.Errorf("no key delimiter %q in %.80q", m.f.keyDelimiter, line)
		}
		key, line = before, after
	}
	if m.hasNull && string(line) == m.f.nullValue {
		line = nil
	}
	r := m.new(line)
	if key != nil {
		r.Key = key
	}
	return r, nil
}

func (m recordMaker) fromJSON(line []byte) (*kgo.Record, error) {
	r, err := parseJSONRecord(line)
	if err != nil {
		return nil, err
	}
	if doubt := units.CheckEpochMillis(r.Timestamp.UnixMilli()); doubt != nil {
		m.warned.Do(func() { cli.Warnf(m.c, "timestamp %v; retention may delete such records at once", doubt) })
	}
	r.Headers = append(r.Headers, m.headers...)
	if m.hasKey {
		r.Key = []byte(m.f.key)
	}
	switch {
	case !m.f.keepPartitions:
		r.Partition = m.f.partition
	case r.Partition < 0:
		return nil, errors.New("--keep-partitions: a record names no partition")
	}
	return r, nil
}

// inputRecord is a record and where it came from.
type inputRecord struct {
	*kgo.Record
	file string // empty for standard input
	line int64
}

func (r inputRecord) origin() string { return cmp.Or(r.file, fmt.Sprint("line ", r.line)) }

// fromFiles makes one record of each file.
func (m recordMaker) fromFiles(files []string) iter.Seq2[inputRecord, error] {
	return func(yield func(inputRecord, error) bool) {
		for _, name := range files {
			value, err := readFile(name, int(m.f.maxBytes))
			if !yield(inputRecord{Record: m.new(value), file: name}, err) || err != nil {
				return
			}
		}
	}
}

func readFile(name string, maxBytes int) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	value, err := io.ReadAll(io.LimitReader(f, int64(maxBytes)+1))
	if len(value) > maxBytes {
		return nil, errTooLarge(maxBytes)
	}
	return value, err
}

// fromPieces makes one record of each piece of the input. A blank piece is skipped where it cannot be a record.
func (m recordMaker) fromPieces(pieces iter.Seq2[piece, error], record func([]byte) (*kgo.Record, error)) iter.Seq2[inputRecord, error] {
	return func(yield func(inputRecord, error) bool) {
		for p, err := range pieces {
			r := inputRecord{line: p.line}
			if err == nil {
				if r.Record, err = record(p.data); err != nil && len(bytes.TrimSpace(p.data)) == 0 {
					continue
				}
			}
			if !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// checkNull refuses a flag as the value of -Z, which takes none in kcat.
func checkNull(c *cobra.Command, text string) error {
	long, _, _ := strings.Cut(strings.TrimPrefix(text, "--"), "=")
	if len(text) > 1 && text[0] == '-' && (c.Flags().ShorthandLookup(text[1:2]) != nil || c.Flags().Lookup(long) != nil) {
		return cli.Usagef(c, "-Z takes the text that stands for null, and %q is a flag; for empty values write -Z ''", text)
	}
	return nil
}
