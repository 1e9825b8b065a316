package format

// DecodeRecord decodes the record at the front of b, which lies at a position of an object, and returns what follows it
// (REC-2).
func DecodeRecord(object string, position int64, b []byte) (r Record, rest []byte, err error) {
	return decodeRecord(Source{object, position}, b)
}
