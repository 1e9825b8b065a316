package kafkalog

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/checkpoint"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
)

// parseCheckpoint calls entry with the fields of each entry line; an error it returns is reported with the line. The
// path is for errors, which are a [*CorruptionError] or, for another version, an [*UnsupportedVersionError].
func parseCheckpoint(path string, data []byte, fields int, entry func(fields []string) error) error {
	return checkpointError(path, checkpoint.Decode(data, func(line string) error {
		parts := strings.Fields(line)
		if len(parts) != fields {
			return fmt.Errorf("want %d fields, found %q", fields, line)
		}
		return entry(parts)
	}))
}

// checkpointError converts an error of package checkpoint to one of this package.
func checkpointError(path string, err error) error {
	switch e := err.(type) {
	case *checkpoint.SyntaxError:
		return &CorruptionError{Path: path, Position: e.Position, Reason: e.Reason}
	case *checkpoint.VersionError:
		return &UnsupportedVersionError{Artifact: "checkpoint", Path: path, Found: e.Found, Supported: checkpoint.Version}
	}
	return err
}

// parseOffsetField reads an offset, which is never negative.
func parseOffsetField(field string) (int64, error) {
	offset, err := strconv.ParseInt(field, 10, 64)
	if err != nil || offset < 0 {
		return 0, fmt.Errorf("offset %q is not a number from 0 to 2^63-1", field)
	}
	return offset, nil
}

// The log start file of a partition directory, which is ours; Kafka keeps one file for a whole data directory under the
// same name:
//
//	+---------------------+----+-----------------+----+----------------------------------------+----+
//	| version, decimal: 0 | LF | offset, decimal | LF | CRC-32C of the two lines, 8 hex digits | LF |
//	+---------------------+----+-----------------+----+----------------------------------------+----+
//
// Unlike Kafka's checkpoints it has no empty form: a start that was lost would let deleted records be read again. Releases
// before 0.11.0 write no third line, and ignore it.

// formatLogStart returns the bytes of a log start file.
func formatLogStart(offset int64) []byte {
	data := fmt.Appendf(nil, "%d\n%d\n", checkpoint.Version, offset)
	return fmt.Appendf(data, "%08x\n", crc32.Checksum(data, castagnoli))
}

// parseLogStart reads a log start file. The path is for errors.
func parseLogStart(path string, data []byte) (int64, error) {
	lines, err := checkpoint.Body(data)
	if err != nil {
		return 0, checkpointError(path, err)
	}
	if len(lines) == 0 {
		return 0, &CorruptionError{Path: path, Position: int64(len(data)), Reason: "the offset is missing"}
	}
	offset, err := parseOffsetField(lines[0].Text)
	if err != nil {
		return 0, &CorruptionError{Path: path, Position: lines[0].Position, Reason: err.Error()}
	}
	if len(lines) > 1 && !bytes.Equal(data, formatLogStart(offset)) {
		return 0, &CorruptionError{Path: path, Position: lines[1].Position, Reason: "wrong checksum"}
	}
	return offset, nil
}

// readLogStart returns the log start that the partition directory remembers, and false when it remembers none. A file
// that cannot be read as one fails with a [*CorruptionError] or an [*UnsupportedVersionError].
func readLogStart(fsys vfs.FS, dir string) (int64, bool, error) {
	name := path.Join(dir, logfile.LogStartFileName)
	data, err := logfile.Read(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	offset, err := parseLogStart(name, data)
	return offset, err == nil, err
}

// writeLogStart replaces the log start file. It is durable on return.
func writeLogStart(fsys vfs.FS, dir string, offset int64) error {
	return logfile.Replace(fsys, path.Join(dir, logfile.LogStartFileName), formatLogStart(offset))
}

// removeLogStart deletes the log start file, if there is one. That is durable on return.
func removeLogStart(fsys vfs.FS, dir string) error {
	name := path.Join(dir, logfile.LogStartFileName)
	if err := fsys.Remove(name); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return &IOError{Op: "remove", Path: name, Err: err}
	}
	if err := fsys.SyncDir(dir); err != nil {
		return &IOError{Op: logerr.OpSyncDir, Path: dir, Err: err}
	}
	return nil
}
