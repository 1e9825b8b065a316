package convert

import "slices"

// Withhold turns the rows of a batch into failures where veto has a reason against their record.
func (b *Batch) Withhold(veto func(index int32) error) error {
	reasons := map[int32]error{}
	for _, index := range b.Index {
		if reason := veto(index); reason != nil && reasons[index] == nil {
			reasons[index] = reason
			b.Failures = append(b.Failures, Failure{Index: index, Err: reason})
		}
	}
	return b.DropRows(func(index int32) bool { return reasons[index] != nil })
}

// DropRows takes the rows of some records out of a batch. Rows is nil if none is left.
func (b *Batch) DropRows(drops func(index int32) bool) (err error) {
	if !slices.ContainsFunc(b.Index, drops) {
		return nil
	}
	var positions []int32
	for at, index := range b.Index {
		if !drops(index) {
			positions = append(positions, int32(at))
		}
	}
	var kept Part
	if len(positions) > 0 {
		kept, err = Part{Rows: b.Rows, Index: b.Index}.take(positions)
	}
	b.Rows = kept.Rows
	b.Index = kept.Index
	if b.Rest.Records > 0 {
		b.Rest = Rest{}
		if kept.Rows != nil {
			b.Rest = countRest(kept)
		}
	}
	return err
}
