package logtest

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// RoomyIndex is a number of entries that tests do not reach.
const RoomyIndex = 1 << 20

// IndexBytes encodes pairs of relative offset and position.
func IndexBytes(entries ...[2]int32) []byte {
	var data []byte
	for _, e := range entries {
		data = binary.BigEndian.AppendUint32(data, uint32(e[0]))
		data = binary.BigEndian.AppendUint32(data, uint32(e[1]))
	}
	return data
}

// FormatBytes returns the bytes of a golden file under testdata/format: hex digits, with bars and spaces as one likes
// and comments after a #.
func FormatBytes(t testing.TB, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "format", name+".hex"))
	require.NoError(t, err)
	var digits strings.Builder
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		digits.WriteString(strings.NewReplacer(" ", "", "|", "", "\n", "").Replace(line))
	}
	data, err := hex.DecodeString(digits.String())
	require.NoError(t, err)
	return data
}

// Dir is the partition directory in tests of one part.
const Dir = "orders-0"

// NewFS returns a file system that holds Dir.
func NewFS(t require.TestingT) *memfs.FS {
	fsys := memfs.New()
	require.NoError(t, fsys.MkdirAll(Dir))
	return fsys
}

// StoreFile makes a file with the given content.
func StoreFile(t testing.TB, fsys vfs.FS, name string, data []byte) {
	t.Helper()
	file, err := fsys.Open(name, vfs.CreateTruncate)
	require.NoError(t, err)
	_, err = file.WriteAt(data, 0)
	require.NoError(t, err)
	require.NoError(t, file.Close())
}

// StoredFile returns the content of a file.
func StoredFile(t testing.TB, fsys vfs.FS, name string) []byte {
	t.Helper()
	data, err := logfile.Read(fsys, name)
	require.NoError(t, err)
	return data
}

// ErrInjected is the failure of FailOnce.
var ErrInjected = errors.New("injected")

// ProbeFS is a file system that counts descriptors and fails what a test tells it to.
type ProbeFS struct {
	vfs.FS
	OpenNow atomic.Int64
	MaxOpen atomic.Int64
	Opens   atomic.Int64

	mu sync.Mutex
	// fail, if set, is asked before each operation and fails it with what it returns.
	fail func(op, name string) error
}

// FailWith sets the function that fails operations.
func (p *ProbeFS) FailWith(fail func(op, name string) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fail = fail
}

// FailOnce fails the next operation of one kind.
func (p *ProbeFS) FailOnce(op string) {
	done := false
	p.FailWith(func(o, _ string) error {
		if o != op || done {
			return nil
		}
		done = true
		return ErrInjected
	})
}

func (p *ProbeFS) ask(op, name string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.fail == nil {
		return nil
	}
	return p.fail(op, name)
}

// Open implements [vfs.FS].
func (p *ProbeFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if err := p.ask("open", name); err != nil {
		return nil, err
	}
	file, err := p.FS.Open(name, mode)
	if err != nil {
		return nil, err
	}
	p.Opens.Add(1)
	for now := p.OpenNow.Add(1); ; {
		old := p.MaxOpen.Load()
		if now <= old || p.MaxOpen.CompareAndSwap(old, now) {
			return &probeFile{File: file, fs: p, name: name}, nil
		}
	}
}

// Rename implements [vfs.FS].
func (p *ProbeFS) Rename(oldname, newname string) error {
	if err := p.ask("rename", oldname); err != nil {
		return err
	}
	return p.FS.Rename(oldname, newname)
}

// Remove implements [vfs.FS].
func (p *ProbeFS) Remove(name string) error {
	if err := p.ask("remove", name); err != nil {
		return err
	}
	return p.FS.Remove(name)
}

// SyncDir implements [vfs.FS].
func (p *ProbeFS) SyncDir(name string) error {
	if err := p.ask("syncdir", name); err != nil {
		return err
	}
	return p.FS.SyncDir(name)
}

type probeFile struct {
	vfs.File
	fs   *ProbeFS
	name string
}

func (f *probeFile) ReadAt(b []byte, off int64) (int, error) {
	if err := f.fs.ask("read", f.name); err != nil {
		return 0, err
	}
	return f.File.ReadAt(b, off)
}

func (f *probeFile) WriteAt(b []byte, off int64) (int, error) {
	if err := f.fs.ask("write", f.name); err != nil {
		n, _ := f.File.WriteAt(b[:len(b)/2], off)
		return n, err
	}
	return f.File.WriteAt(b, off)
}

func (f *probeFile) Truncate(size int64) error {
	if err := f.fs.ask("truncate", f.name); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

func (f *probeFile) Sync() error {
	if err := f.fs.ask("sync", f.name); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *probeFile) Close() error {
	f.fs.OpenNow.Add(-1)
	err := f.File.Close()
	if failed := f.fs.ask("close", f.name); failed != nil {
		return failed
	}
	return err
}

// MaxSequence is the sequence after which numbers wrap.
const MaxSequence = math.MaxInt32

// TimeBytes encodes pairs of timestamp and relative offset.
func TimeBytes(entries ...[2]int64) []byte {
	var data []byte
	for _, e := range entries {
		data = binary.BigEndian.AppendUint64(data, uint64(e[0]))
		data = binary.BigEndian.AppendUint32(data, uint32(e[1]))
	}
	return data
}
