package certs

import (
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Mapping turns the subject of a certificate into a user name. The first rule that matches decides.
type Mapping []mappingRule

type mappingRule struct {
	pattern     *regexp.Regexp // nil: DEFAULT, the subject as it is
	replacement string
	letterCase  string // "L", "U" or ""
}

var (
	ruleSyntax = regexp.MustCompile(`^(?:DEFAULT|(RULE):((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,\s*|$)`)
	// Java reads $1x as group 1 and an x, and escapes with a backslash; Go does neither.
	javaReplacement = regexp.MustCompile(`\\.|\$\d+`)
)

// ParseMapping parses Kafka's ssl.principal.mapping.rules: RULE:pattern/replacement/[LU] and DEFAULT, separated by commas.
// The empty text is DEFAULT.
func ParseMapping(text string) (m Mapping, err error) {
	for text = cmp.Or(strings.TrimSpace(text), "DEFAULT"); text != ""; {
		parts := ruleSyntax.FindStringSubmatch(text)
		if parts == nil {
			return nil, fmt.Errorf("expected DEFAULT or RULE:pattern/replacement/[LU] at %q", text)
		}
		text = text[len(parts[0]):]
		rule := mappingRule{replacement: javaReplacement.ReplaceAllStringFunc(parts[3], goReplacement), letterCase: parts[4]}
		if parts[1] != "" {
			if rule.pattern, err = regexp.Compile("^(?:" + parts[2] + ")$"); err != nil {
				return nil, err
			}
		}
		m = append(m, rule)
	}
	return m, nil
}

func goReplacement(token string) string {
	if token[0] == '$' {
		return "${" + token[1:] + "}"
	}
	return strings.ReplaceAll(token[1:], "$", "$$")
}

// User returns the user name of a subject. It fails if no rule gives one.
func (m Mapping) User(subject string) (string, error) {
	i := slices.IndexFunc(m, func(r mappingRule) bool { return r.pattern == nil || r.pattern.MatchString(subject) })
	if i >= 0 {
		if user := m[i].apply(subject); user != "" {
			return user, nil
		}
	}
	return "", fmt.Errorf("no rule of ssl.principal.mapping.rules gives a user for the subject %q", subject)
}

func (r mappingRule) apply(subject string) string {
	if r.pattern == nil {
		return subject
	}
	user := r.pattern.ReplaceAllString(subject, r.replacement)
	switch r.letterCase {
	case "L":
		return strings.ToLower(user)
	case "U":
		return strings.ToUpper(user)
	}
	return user
}

// attributeSET is a relative distinguished name. Package asn1 reads a type whose name ends in SET as a set.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

// Subject formats the subject of a certificate by RFC 2253 as Java does, so that ACLs written for Kafka match.
// pkix.Name.String reorders attributes and has other keywords.
func Subject(c *x509.Certificate) string {
	var sequence []attributeSET
	if _, err := asn1.Unmarshal(c.RawSubject, &sequence); err != nil {
		return ""
	}
	var names []string
	for _, set := range slices.Backward(sequence) {
		var attributes []string
		for _, a := range set {
			keyword, known := keywords[a.Type.String()]
			var value string
			if _, err := asn1.Unmarshal(a.Value.FullBytes, &value); err == nil && known {
				value = escapeValue(value)
			} else {
				value = "#" + hex.EncodeToString(a.Value.FullBytes)
			}
			attributes = append(attributes, cmp.Or(keyword, a.Type.String())+"="+value)
		}
		names = append(names, strings.Join(attributes, "+"))
	}
	return strings.Join(names, ",")
}

func escapeValue(value string) string {
	first, end := len(value)-len(strings.TrimLeft(value, " ")), len(strings.TrimRight(value, " "))
	var b strings.Builder
	for i, r := range value {
		if i < first || i >= end || strings.ContainsRune(`,=+<>#;"\`, r) {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
