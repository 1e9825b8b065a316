package poison

// Overwrite fills b with [Byte] in every build.
func Overwrite(b []byte) {
	if len(b) > 0 {
		b[0] = Byte
	}
	for n := 1; n < len(b); n *= 2 { // the race detector checks a copy once, and a loop at every byte
		copy(b[n:], b[:n])
	}
}
