package extsort

import (
	"bytes"
	"io"
	"slices"
)

// Group is the sorted records whose keys have one prefix. It holds no buffers until it is opened.
type Group struct {
	dir    string
	pieces []io.Reader
}

// Groups takes the place of Next, for a caller that reads several ranges of keys at its own pace. It returns the records by the
// first prefixBytes of their keys, which all must have. They can be read until the sorter is closed. An error matches [ErrTemporaryFile].
func (s *Sorter) Groups(prefixBytes int) (map[string]*Group, error) {
	groups := map[string]*Group{}
	var encoded bytes.Buffer
	var record []byte
	w := newRunWriter(&encoded)
	for !s.IsDone() {
		prefix := slices.Clone(s.NextKey()[:prefixBytes])
		g := &Group{dir: s.Dir}
		groups[string(prefix)] = g
		w.Reset(&encoded)
		for isLast := false; !isLast; {
			next, err := s.Next()
			if err != nil {
				return nil, err
			}
			record = appendRecord(record[:0], next)
			_, err = w.Write(record)
			isLast = s.IsDone() || !bytes.HasPrefix(s.NextKey(), prefix)
			if err == nil && isLast {
				err = w.Close()
			}
			if err == nil && (isLast || encoded.Len() >= s.MemoryBytes) {
				err = s.addPiece(g, &encoded)
			}
			if err != nil {
				return nil, s.fileError(err)
			}
		}
	}
	return groups, nil
}

// addPiece empties a buffer into a group. It uses the temporary file only if the sort has needed that.
func (s *Sorter) addPiece(g *Group, encoded *bytes.Buffer) error {
	defer encoded.Reset()
	if s.file == nil {
		g.pieces = append(g.pieces, bytes.NewReader(slices.Clone(encoded.Bytes())))
		return nil
	}
	piece, err := s.spill(encoded.Bytes())
	g.pieces = append(g.pieces, piece)
	return err
}

// Open returns a finished sort of the group's records, which need not be closed. It may be called once.
func (g *Group) Open() (*Sorter, error) {
	s := &Sorter{Dir: g.dir}
	return s, s.fileError(s.addRun(io.MultiReader(g.pieces...)))
}
