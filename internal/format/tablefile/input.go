package tablefile

import (
	"archive/zip"
	"bufio"
	"bytes"
	"cmp"
	"compress/bzip2"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

var (
	// errSampleEnd ends the examined beginning of a pipe. Unlike io.EOF it does not complete a row.
	errSampleEnd = errors.New("the input pauses before its header is complete")
	errTruncated = errors.New("the file is truncated")
)

// input gives repeated access to the bytes of a file, or to the beginning of a pipe.
type input struct {
	ctx        context.Context
	name       string
	stored     *io.SectionReader
	pipe       *pipe // what follows stored, if anything
	compressed bool
	rows       int64
	file       *reopeningFile // behind stored, if the input has opened a regular file itself
	added      []addedColumn
	changes    *changeRules // during the final pass
	cleanup    []func() error
	held       *heldRow     // see File.Resumable
	isChecking bool         // see File.Check
	checked    *checkedRows // what that is keeping or has kept, or nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (in *input) attach(r io.Reader) error {
	if f, ok := r.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
			at, err := f.Seek(0, io.SeekCurrent)
			in.stored = io.NewSectionReader(f, at, info.Size()-at)
			return err
		}
	}
	p := newPipe(in.ctx, r)
	in.cleanup = append(in.cleanup, p.close)
	head, err := p.sample()
	in.stored = io.NewSectionReader(bytes.NewReader(head), 0, int64(len(head)))
	if errors.Is(err, io.EOF) {
		return nil
	}
	in.pipe = p
	if err != nil || len(head) < steadyBytes {
		return err
	}
	var hasEnded bool
	in.stored, err = in.temporary(func(out *bufio.Writer) (err error) {
		_, _ = out.Write(head) // later calls return its error
		hasEnded, err = p.copyWhileSteady(out)
		return err
	})
	if hasEnded {
		in.pipe = nil
	}
	return err
}

// own is attach for a file that the input closes.
func (in *input) own(f *os.File) error {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		in.cleanup = append(in.cleanup, f.Close)
		return in.attach(f)
	}
	in.file = &reopeningFile{f.Name(), info, f}
	in.stored, in.cleanup = io.NewSectionReader(in.file, 0, info.Size()), append(in.cleanup, in.file.release)
	return nil
}

// raw reads from the start. Only the final pass goes past the sample of a pipe.
func (in *input) raw(final bool) io.Reader {
	stored, rest := io.NewSectionReader(in.stored, 0, in.stored.Size()), in.pipe
	return readerFunc(func(p []byte) (int, error) {
		if err := in.ctx.Err(); err != nil {
			return 0, err
		}
		switch n, err := stored.Read(p); {
		case n > 0:
			return n, nil
		case rest == nil || !errors.Is(err, io.EOF):
			return 0, err
		case final:
			return rest.Read(p)
		}
		return 0, errSampleEnd
	})
}

// spool makes the content of r the input, in a temporary file.
func (in *input) spool(r io.Reader) error {
	return in.spoolWritten(func(out *bufio.Writer) error {
		_, err := io.Copy(out, r)
		return err
	})
}

// spoolWritten makes what write writes the input, in a temporary file.
func (in *input) spoolWritten(write func(*bufio.Writer) error) error {
	written, err := in.temporary(write)
	if err != nil {
		return err
	}
	in.stored = written
	in.pipe = nil
	return nil
}

// temporary returns what write has put into a new file, which lasts until the input is closed.
func (in *input) temporary(write func(*bufio.Writer) error) (*io.SectionReader, error) {
	f, err := os.CreateTemp("", "tidemark-write-")
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary file (TMPDIR chooses where): %w", err)
	}
	in.cleanup = append(in.cleanup, f.Close)
	if os.Remove(f.Name()) != nil { // Windows removes no open file
		in.cleanup = append(in.cleanup, func() error { return os.Remove(f.Name()) })
	}
	out := bufio.NewWriterSize(f, 64<<10)
	if err := cmp.Or(write(out), out.Flush()); err != nil {
		return nil, err
	}
	size, err := f.Seek(0, io.SeekCurrent)
	return io.NewSectionReader(f, 0, size), err
}

// drain turns a pipe into a file.
func (in *input) drain() error {
	if in.pipe == nil {
		return nil
	}
	return in.spool(in.raw(true))
}

// content is raw, decompressed.
func (in *input) content(final bool) (*bufio.Reader, error) {
	var magic [10]byte
	_, _ = in.stored.ReadAt(magic[:], 0) // a short file has no magic, and other errors recur below
	r, err := in.raw(final), error(nil)
	in.compressed = true
	switch m := string(magic[:]); {
	case strings.HasPrefix(m, "\x1f\x8b"):
		r, err = gzip.NewReader(r)
	case strings.HasPrefix(m, "\x28\xb5\x2f\xfd"):
		// With a concurrency of 1 the decoder starts no goroutine and needs no Close.
		r, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(128<<20))
	case strings.HasPrefix(m, "BZh") && m[4:] == "1AY&SY":
		r = bzip2.NewReader(r)
	case strings.HasPrefix(m, "PK\x03\x04"):
		r, err = in.unzip()
	case strings.HasPrefix(m, "\xd0\xcf\x11\xe0"):
		err = errOtherWorkbook
	case strings.HasPrefix(m, "\xfd7zXZ"):
		err = errors.New("xz compression is not supported; pipe the file through xzcat")
	default:
		in.compressed = false
	}
	if err != nil {
		return nil, err
	}
	return bufio.NewReader(readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = errTruncated
		}
		return n, err
	})), nil
}

var (
	errWorkbook      = errors.New("this is an .xlsx workbook; leave out --format")
	errOtherWorkbook = errors.New("this is an .xls, .xlsb, .ods or encrypted workbook; save it as .xlsx without a password, or as CSV")
)

func (in *input) unzip() (io.Reader, error) {
	if err := in.drain(); err != nil {
		return nil, err
	}
	archive, err := zip.NewReader(in.stored, in.stored.Size())
	if err != nil {
		return nil, err
	}
	parts := partsOf(archive)
	if parts.isWorkbook() {
		return nil, errWorkbook
	}
	if parts["xl/workbook.bin"] != nil || parts["content.xml"] != nil {
		return nil, errOtherWorkbook
	}
	files := slices.DeleteFunc(archive.File, func(f *zip.File) bool { return f.Mode().IsDir() || strings.HasPrefix(f.Name, "__MACOSX/") })
	if len(files) != 1 {
		return nil, fmt.Errorf("the zip archive holds %d files; unpack it and name those to write", len(files))
	}
	return files[0].Open()
}

func (in *input) close() (err error) {
	for _, f := range in.cleanup {
		err = errors.Join(err, f())
	}
	in.cleanup = nil
	return err
}
