package convert

import "bytes"

// members calls visit with the name, without its quotes, and the text of each member of a JSON object, until that returns false.
// It reports whether it reached the end of an object that fills the text. Values are delimited, not validated: the decoder
// validates those that are used. encoding/json would take ten times as long over the schema that Connect repeats in each record.
func members(text []byte, visit func(name, value []byte) bool) bool {
	text, ok := cutByte(text, '{')
	if !ok {
		return false
	}
	if rest, empty := cutByte(text, '}'); empty {
		return len(trimSpace(rest)) == 0
	}
	for {
		var name, value []byte
		name, text = cutValue(trimSpace(text))
		text, ok = cutByte(text, ':')
		if !ok || len(name) < 2 || name[0] != '"' {
			return false
		}
		value, text = cutValue(trimSpace(text))
		if len(value) == 0 || !visit(name[1:len(name)-1], value) {
			return false
		}
		if rest, last := cutByte(text, '}'); last {
			return len(trimSpace(rest)) == 0
		}
		text, ok = cutByte(text, ',')
		if !ok {
			return false
		}
	}
}

func trimSpace(text []byte) []byte {
	for len(text) > 0 && (text[0] == ' ' || text[0] == '\n' || text[0] == '\r' || text[0] == '\t') {
		text = text[1:]
	}
	return text
}

func cutByte(text []byte, first byte) ([]byte, bool) {
	text = trimSpace(text)
	if len(text) == 0 || text[0] != first {
		return text, false
	}
	return text[1:], true
}

// cutValue returns the first value of a text, which is empty if it does not end.
func cutValue(text []byte) (value, rest []byte) {
	if len(text) > 0 && text[0] != '"' && text[0] != '{' && text[0] != '[' {
		end := max(bytes.IndexAny(text, ",}] \n\r\t"), 0)
		return text[:end], text[end:]
	}
	for at, depth := 0, 0; at < len(text); at++ {
		switch text[at] {
		case '"':
			for at++; at < len(text) && text[at] != '"'; at++ {
				if text[at] == '\\' {
					at++
				}
			}
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		if depth == 0 && at < len(text) {
			return text[:at+1], text[at+1:]
		}
	}
	return nil, nil
}

func isNull(value []byte) bool { return value == nil || string(value) == "null" }

// elements is [members] for an array.
func elements(text []byte, visit func(value []byte) bool) bool {
	text, ok := cutByte(text, '[')
	if !ok {
		return false
	}
	if rest, empty := cutByte(text, ']'); empty {
		return len(trimSpace(rest)) == 0
	}
	for {
		var value []byte
		value, text = cutValue(trimSpace(text))
		if len(value) == 0 || !visit(value) {
			return false
		}
		if rest, last := cutByte(text, ']'); last {
			return len(trimSpace(rest)) == 0
		}
		text, ok = cutByte(text, ',')
		if !ok {
			return false
		}
	}
}

// memberName resolves the escapes in a name that [members] gives.
func memberName(name []byte) string {
	if bytes.IndexByte(name, '\\') < 0 {
		return string(name)
	}
	text, _ := unquote(`"` + string(name) + `"`)
	return text
}

// isNamed compares a name that [members] gives, mostly without copying it.
func isNamed(name []byte, wanted string) bool {
	if bytes.IndexByte(name, '\\') < 0 {
		return string(name) == wanted
	}
	return memberName(name) == wanted
}
