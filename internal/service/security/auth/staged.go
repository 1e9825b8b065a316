package auth

import "strings"

// A client builds the replacement of DATABASE.TABLE as DATABASE.TABLE, stagedMark and stagedDigits hexadecimal digits.
const (
	stagedMark   = "__dbt_"
	stagedDigits = 16
)

// governing returns the resource whose ACLs apply to r. For a table that a client has staged, that is the table it is to replace.
// The name alone decides, so the rule also covers the staged table's changelog topic and lake, and holds before either table exists.
func (r Resource) governing() Resource {
	for r.Type == TopicResource && len(r.Name) > stagedDigits {
		digitsAt := len(r.Name) - stagedDigits
		target, isMarked := strings.CutSuffix(r.Name[:digitsAt], stagedMark)
		if !isMarked || strings.Trim(r.Name[digitsAt:], "0123456789abcdef") != "" {
			break
		}
		if _, table, _ := strings.Cut(target, "."); table == "" {
			break
		}
		r.Name = target
	}
	return r
}
