package journal

import (
	"errors"

	"github.com/tidemark-io/tidemark/vfs"
)

// eraseBytes is how much [Writer.Erase] writes between two syncs, since the syncs of rounds wait for it.
const eraseBytes = 256 << 10

// Turn ends the current side early, and returns the other one, which takes the next rounds. It returns the errors of [Writer.Begin].
//
// The new side begins with an empty round. Without one, a reader could not tell that the remains of a side whose erasure was
// interrupted are old, and would report damage.
func (w *Writer) Turn() (side int, err error) {
	w.end = w.sideSize
	if side, err = w.Begin(0); err != nil {
		return 0, err
	}
	return side, w.writeRound()
}

// Erase overwrites all that was ever written to the side that [Writer.Turn] has ended. Any goroutine may call it, once
// everything in the side is durable elsewhere and before [Writer.Free]. It blocks on the device.
func (w *Writer) Erase(side int) (err error) {
	// A failed write-back is reported once to each descriptor, and a round must not miss it.
	file, err := openSynced(w.fs, w.name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.close()) }()
	zeros := vfs.AlignedBuffer(eraseBytes)
	for at := int64(0); at < w.filled[side]; {
		size := min(eraseBytes, w.filled[side]-at)
		if at == 0 { // first and alone, for the reason that clear gives
			size = sectorSize
		}
		if err := file.write(zeros[:size], sectorSize+int64(side)*w.sideSize+at); err != nil {
			return err
		}
		at += size
	}
	w.filled[side] = 0
	w.holds[side] = sideRounds{}
	return nil
}
