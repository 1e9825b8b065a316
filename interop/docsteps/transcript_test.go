package docsteps

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAPageIsSplitIntoCommandsAndTheirOutput(t *testing.T) {
	page := strings.ReplaceAll(`<!-- run: touch a -->
~~~console
$ echo a |
  cat
a
$ cat <<'END'
$ b
END
$ true
~~~
<!-- not run -->
~~~console
$ false
~~~
<!-- stop the server -->
~~~python
print(1)
~~~

~~~text
1
~~~
~~~go
package main
~~~`, "~", "`")
	assert.Equal(t, []Step{
		{Kind: Setup, Code: "touch a"},
		{Kind: Shell, Code: "echo a |\n  cat", Output: []string{"a"}, Line: 4},
		{Kind: Shell, Code: "cat <<'END'\n$ b\nEND", Output: []string{}, Line: 8},
		{Kind: Shell, Code: "true", Output: []string{}, Line: 9},
		{Kind: Stop, Line: 14},
		{Kind: Python, Code: "print(1)", Output: []string{"1"}, Line: 20},
		{Kind: Go, Code: "package main", Line: 25},
	}, Steps(strings.Split(page, "\n")))
}

func TestOnlyWhatVariesMayDifferFromTheOutputShown(t *testing.T) {
	for _, c := range []struct {
		shown, printed string
		same           bool
	}{
		{"wrote 2 rows in 54ms (18 rows/s)", "wrote 2 rows in 1.2s (1,018 rows/s)", true},
		{"wrote 2 rows in 54ms", "wrote 3 rows in 54ms", false},
		{"id oqYOZhSITH2rIfl0iK2Kl-", "id  9IXoHU2ESqOF8nQx5nTS0Q", true},
		{"a\n...\nd", "a\nb\nc\nd", true},
		{"a\n...\nd", "a\nd", true},
		{"a\n...\nd", "a\nd\ne", false},
		{"a", "a\nb", false},
		{"a\nb", "a", false},
	} {
		assert.Equal(t, c.same, Shows(strings.Split(c.shown, "\n"), strings.Split(c.printed, "\n")), "%q", c)
	}
}
