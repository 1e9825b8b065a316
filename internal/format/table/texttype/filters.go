package texttype

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// NeedWorker reports whether a SQL worker gives some comparisons PostgreSQL's result, and a filter may give another.
func (all Columns) NeedWorker(comparisons ...filter.Comparison) bool {
	return slices.ContainsFunc(comparisons, func(c filter.Comparison) bool {
		t, found := all.find(c.Column)
		return found && t.IsEmulated && !all.isSame(t, c)
	})
}

// Corrected returns a filter that selects, by the stored texts, the rows that another would select in PostgreSQL. It fails for a
// constant that is no value of its type, and for a comparison with a constant that needs SQL.
func (all Columns) Corrected(text string) (string, error) {
	if len(all) == 0 || text == "" {
		return text, nil
	}
	parsed, err := filter.Parse(text)
	if err != nil || !all.NeedWorker(parsed.Comparisons()...) {
		return text, err
	}
	corrected, err := parsed.ReplaceTextTests(all.corrected)
	if err != nil {
		return "", err
	}
	return corrected.String(), nil
}

// CorrectedForFollowing is [Columns.Corrected] for a read that waits for new rows. A range of an enum becomes a list of today's labels,
// so it is refused if the enum may get others.
func (all Columns) CorrectedForFollowing(text string) (string, error) {
	if len(all) == 0 || text == "" {
		return text, nil
	}
	parsed, err := filter.Parse(text)
	if err != nil {
		return text, err
	}
	for _, c := range parsed.Comparisons() {
		if t, _ := all.find(c.Column); t.MayGrow && c.IsOrdering {
			return "", fmt.Errorf("%w: a read that follows by the order of the enum in column %q would miss the labels that its source adds later; "+
				"list the labels with IN or NOT IN", filter.ErrInvalid, c.Column)
		}
	}
	return all.Corrected(text)
}

// corrected returns tests of which one must hold.
func (all Columns) corrected(test filter.TextTest) ([]filter.TextTest, error) {
	t, found := all.find(test.Column)
	isLike := test.Operator == "LIKE"
	isOrdering := test.Operator != "=" && !isLike
	c := filter.Comparison{Column: test.Column, IsOrdering: isOrdering, IsLike: isLike, Constant: test.Constant}
	switch {
	case !found || !t.IsEmulated || all.isSame(t, c):
	case t.Labels != nil:
		return t.labelsIn(test)
	case t.Name == Enum:
		return nil, fmt.Errorf("%w: the enum in column %q has too many labels for a capture to keep their order; list them with IN", filter.ErrInvalid, test.Column)
	case t.Name == "uuid":
		digits := uuidDigits.FindStringSubmatch(strings.ToLower(uuidMarks.Replace(test.Constant)))
		if digits == nil {
			return nil, fmt.Errorf("%w: %.100q is no uuid, as column %q needs", filter.ErrInvalid, test.Constant, test.Column)
		}
		test.Constant = strings.Join(digits[1:], "-")
	case t.IsPadded:
		var length int
		_, _ = fmt.Sscanf(t.Name, "char(%d)", &length) // without one, nothing is added
		test.Constant = strings.TrimRight(test.Constant, " ")
		test.Constant += strings.Repeat(" ", max(length-utf8.RuneCountInString(test.Constant), 0))
	case t.IgnoresCase && isLike:
		test.Operator = "ILIKE"
	case t.IgnoresCase && !isOrdering:
		test = filter.TextTest{Column: test.Column, Operator: "ILIKE", Constant: wildcards.Replace(test.Constant), Escape: `\`}
	default:
		return nil, fmt.Errorf("%w: column %q has the type %s in PostgreSQL, which only SQL can compare that way; use 'tidemark sql'", filter.ErrInvalid, test.Column, t.Name)
	}
	return []filter.TextTest{test}, nil
}

var (
	uuidMarks  = strings.NewReplacer("-", "", "{", "", "}", "")
	uuidDigits = regexp.MustCompile(`^([0-9a-f]{8})([0-9a-f]{4})([0-9a-f]{4})([0-9a-f]{4})([0-9a-f]{12})$`)
	wildcards  = strings.NewReplacer(`\`, `\\`, "%", `\%`, "_", `\_`)
)

// labelsIn returns an equality for each label in a range.
func (t Type) labelsIn(test filter.TextTest) (tests []filter.TextTest, _ error) {
	bound := slices.Index(t.Labels, test.Constant)
	if bound < 0 {
		return nil, fmt.Errorf("%w: %.100q is not a label of the enum in column %q", filter.ErrInvalid, test.Constant, test.Column)
	}
	ranges := map[string][]string{"<": t.Labels[:bound], "<=": t.Labels[:bound+1], ">": t.Labels[bound+1:], ">=": t.Labels[bound:]}
	for _, label := range ranges[test.Operator] {
		tests = append(tests, filter.TextTest{Column: test.Column, Operator: "=", Constant: label})
	}
	return tests, nil
}
