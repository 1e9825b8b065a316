package meta

// maxRaisedObjectID leaves room to count on without an overflow.
const maxRaisedObjectID = 1 << 62

// RaiseObjectIDs ensures that no object id below Next is reserved from now on, because another cluster may use them in the
// same store. It needs [LevelRecovery]. Result: the next id in ID; rejected as [InvalidArgument] above 2^62.
type RaiseObjectIDs struct{ Next uint64 }

// Type returns 24.
func (RaiseObjectIDs) Type() uint8 { return numRaiseObjectIDs }

func (c RaiseObjectIDs) encode(w *writer) { w.u64(c.Next) }

func (c RaiseObjectIDs) apply(t *transition) Result {
	if c.Next > maxRaisedObjectID {
		return reject(InvalidArgument, "object id %d is too large", c.Next)
	}
	t.next.nextObjectID = max(t.next.nextObjectID, c.Next)
	return Result{ID: t.next.nextObjectID}
}
