package inspect

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// DumpOptions say what is printed, and how.
type DumpOptions struct {
	JSON    bool // one document a line
	Records bool // the records of each batch too
}

// DumpLog prints one file, or the segments in a partition's directory. It only reads them. What precedes an error is printed.
func DumpLog(w io.Writer, fsys vfs.FS, path string, o DumpOptions) error {
	out := bufio.NewWriterSize(w, 64<<10)
	d := &dumper{fs: fsys, out: out, json: render.NewJSONEncoder(out), asJSON: o.JSON, records: o.Records}
	err := d.dump(path)
	if flushErr := out.Flush(); err == nil {
		err = flushErr
	}
	return err
}

// IsOfPartition reports whether an entry marks a partition's directory. Before the first record there is no .log file.
func IsOfPartition(e fs.DirEntry) bool {
	return !e.IsDir() && (strings.HasSuffix(e.Name(), ".log") || e.Name() == "partition.metadata")
}

// dumper prints files, as lines for people or as one JSON document a line.
type dumper struct {
	fs      vfs.FS
	out     *bufio.Writer
	json    *json.Encoder
	asJSON  bool
	records bool
	text    runeChunks
}

func (d *dumper) dump(path string) error {
	info, err := d.fs.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s does not exist; name a file of a log, or the directory of a partition", path)
	}
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return d.file(path)
	}
	entries, err := vfs.Entries(d.fs, path)
	if err != nil {
		return err
	}
	found := false
	for _, e := range entries {
		found = found || IsOfPartition(e)
		if strings.HasSuffix(e.Name(), ".log") {
			if err := d.file(filepath.Join(path, e.Name())); err != nil {
				return err
			}
		}
	}
	if !found {
		return fmt.Errorf("%s holds no .log file; name a partition's directory, such as %s", path,
			filepath.Join(path, "TOPIC-0"))
	}
	return nil
}

// file prints one file in the format that its name implies.
func (d *dumper) file(path string) error {
	if !d.asJSON {
		fmt.Fprintln(d.out, path)
	}
	switch base := filepath.Base(path); {
	case strings.HasSuffix(base, ".log"):
		return kafkalog.ReadSegmentFile(d.fs, path, d.batch)
	case strings.HasSuffix(base, ".index"):
		entries, err := kafkalog.ReadOffsetIndexFile(d.fs, path)
		return dumpEntries(d, entries, err, func(e kafkalog.OffsetIndexEntry) string {
			return fmt.Sprintf("offset %d  position %d", e.Offset, e.Position)
		})
	case strings.HasSuffix(base, ".timeindex"):
		entries, err := kafkalog.ReadTimeIndexFile(d.fs, path)
		return dumpEntries(d, entries, err, func(e kafkalog.TimeIndexEntry) string {
			return fmt.Sprintf("timestamp %d  offset %d", e.Timestamp, e.Offset)
		})
	case strings.HasSuffix(base, ".txnindex"):
		entries, err := kafkalog.ReadTxnIndexFile(d.fs, path)
		return dumpEntries(d, entries, err, func(e kafkalog.AbortedTxn) string {
			return fmt.Sprintf("producer %d  aborted %d to %d  last stable %d", e.ProducerID, e.FirstOffset, e.LastOffset,
				e.LastStableOffset)
		})
	case strings.HasSuffix(base, ".snapshot"):
		entries, err := kafkalog.ReadSnapshotFile(d.fs, path)
		return dumpEntries(d, entries, err, func(e kafkalog.ProducerSnapshotEntry) string {
			return fmt.Sprintf("producer %d  epoch %d  last sequence %d  last offset %d  timestamp %d  open transaction from %d",
				e.ProducerID, e.ProducerEpoch, e.LastSequence, e.LastOffset, e.Timestamp, e.TxnFirstOffset)
		})
	case base == "leader-epoch-checkpoint":
		entries, err := kafkalog.ReadEpochFile(d.fs, path)
		return dumpEntries(d, entries, err, func(e kafkalog.EpochEntry) string {
			return fmt.Sprintf("epoch %d  from offset %d", e.Epoch, e.Start)
		})
	}
	return fmt.Errorf("%s cannot be dumped: only .log, .index, .timeindex, .txnindex and .snapshot files and "+
		"leader-epoch-checkpoint can", path)
}

// dumpEntries prints entries one a line, including those before an error.
func dumpEntries[E any](d *dumper, entries []E, err error, line func(E) string) error {
	for _, e := range entries {
		if d.asJSON {
			if err := d.json.Encode(e); err != nil {
				return err
			}
			continue
		}
		fmt.Fprintln(d.out, "  "+line(e))
	}
	return err
}

// dumpedBatch is a batch in JSON.
type dumpedBatch struct {
	Position      int64  `json:"position"`
	Size          int    `json:"size"`
	BaseOffset    int64  `json:"base_offset"`
	LastOffset    int64  `json:"last_offset"`
	Records       int32  `json:"records"`
	LeaderEpoch   int32  `json:"leader_epoch"`
	Codec         string `json:"codec"`
	TimestampType string `json:"timestamp_type"`
	BaseTimestamp int64  `json:"base_timestamp"`
	MaxTimestamp  int64  `json:"max_timestamp"`
	ProducerID    int64  `json:"producer_id"`
	ProducerEpoch int16  `json:"producer_epoch"`
	BaseSequence  int32  `json:"base_sequence"`
	Transactional bool   `json:"transactional"`
	Control       bool   `json:"control"`
	CRC           string `json:"crc"`
	Problem       string `json:"problem,omitempty"`
}

func describeBatch(position int64, b batch.Batch) dumpedBatch {
	h := b.Header()
	d := dumpedBatch{
		Position: position, Size: h.Size(), BaseOffset: h.BaseOffset, LastOffset: h.LastOffset(), Records: h.Count,
		LeaderEpoch: h.LeaderEpoch, Codec: h.Attributes.Codec().String(), TimestampType: "CreateTime",
		BaseTimestamp: h.BaseTimestamp, MaxTimestamp: h.MaxTimestamp, ProducerID: h.ProducerID,
		ProducerEpoch: h.ProducerEpoch, BaseSequence: h.BaseSequence, Transactional: h.Attributes.Transactional(),
		Control: h.Attributes.Control(), CRC: fmt.Sprintf("%08x", h.CRC),
	}
	if h.Attributes.LogAppendTime() {
		d.TimestampType = "LogAppendTime"
	}
	return d
}

// batch prints one batch of a segment. A damaged batch is shown with the problem, and the walk continues.
func (d *dumper) batch(position int64, b batch.Batch) error {
	described := describeBatch(position, b)
	var kinds []recordKinds
	if b.Magic() != batch.Magic {
		described.Problem = fmt.Sprintf("format version %d, which Kafka wrote before 0.11", b.Magic())
	} else if err := b.VerifyCRC(); err != nil {
		described.Problem = err.Error()
	} else if d.records {
		if kinds, err = classifyRecords(b); err != nil {
			described.Problem = err.Error()
		}
	}
	switch {
	case !d.asJSON:
		described.print(d.out)
	case len(kinds) == 0:
		return d.json.Encode(described)
	default:
		d.printf(`{%s,"contents":[`, innerJSON(described))
		defer d.printf("]}\n")
	}
	if len(kinds) == 0 {
		return nil
	}
	return d.printRecords(b, kinds)
}

func (d dumpedBatch) print(w io.Writer) {
	fmt.Fprintf(w, "  %d..%d  position %d  %d B  %s  epoch %d  %s  %s %d", d.BaseOffset, d.LastOffset, d.Position, d.Size,
		render.Plural(d.Records, "record"), d.LeaderEpoch, d.Codec, d.TimestampType, d.MaxTimestamp)
	if d.ProducerID >= 0 {
		fmt.Fprintf(w, "  producer %d/%d sequence %d", d.ProducerID, d.ProducerEpoch, d.BaseSequence)
	}
	if d.Transactional {
		fmt.Fprint(w, "  transactional")
	}
	if d.Control {
		fmt.Fprint(w, "  control")
	}
	if d.Problem != "" {
		fmt.Fprintf(w, "  PROBLEM: %s", d.Problem)
	}
	fmt.Fprintln(w)
}
