package base_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
)

func TestAListIsReadAsItIsTypedOrPasted(t *testing.T) {
	for _, text := range []string{
		"a,b", "a, b", " a ,b, ", "a,,b", "a\nb\n", "a,\r\n  b\r\n", "a\tb", "\ufeffa,\u00a0b\u200b",
		"'a', 'b'", "`a`,`b`", "“a”, ‘b’", `["a", "\u0062"]`, "['a', 'b',]", "(a, b)", "{a,b}", "[\n  a\n  b\n]",
	} {
		for _, syntax := range []cmdline.Syntax{cmdline.Names, cmdline.Words, cmdline.Paths} {
			items, err := syntax.Split(text)
			require.NoError(t, err, text)
			require.Equal(t, []string{"a", "b"}, items, text)
		}
	}
}

func TestAnItemKeepsWhatItsSyntaxAllows(t *testing.T) {
	for _, c := range []struct {
		syntax cmdline.Syntax
		text   string
		want   []string
	}{
		{cmdline.Names, "", nil},
		{cmdline.Names, `unit price; net, "a,""b""" , " c"`, []string{"unit price; net", `a,"b"`, " c"}},
		{cmdline.Names, "'tis, it's, size (cm, day(at)", []string{"'tis", "it's", "size (cm", "day(at)"}},
		{cmdline.Names, "(day(at), b)", []string{"day(at)", "b"}},
		{cmdline.Names, "(a), (b)", []string{"(a)", "(b)"}},
		{cmdline.Names, "null", []string{"null"}},
		{cmdline.Words, `a b;"c" d`, []string{"a", "b", "c", "d"}},
		{cmdline.Words, "[::1]", []string{"[::1]"}},
		{cmdline.Words, "(a|b), t-[0-9]{1,3}", []string{"(a|b)", "t-[0-9]{1,3}"}},
		{cmdline.Paths, `"a.b", user."x, y".z`, []string{`"a.b"`, `user."x, y".z`}},
	} {
		items, err := c.syntax.Split(c.text)
		require.NoError(t, err, c.text)
		require.Equal(t, c.want, items)
	}
	for _, text := range []string{",", " ", "\n", "[]", `"a`, `a"b`, `"a"."b"`} {
		_, err := cmdline.Names.Split(text)
		require.Error(t, err, text)
	}
}

func TestAPrintedListIsReadBackExactly(t *testing.T) {
	item := rapid.StringOfN(rapid.RuneFrom([]rune("ab ,;\n\t\"'`“”()[]{}\\\u00a0\ufeff")), 0, 4, -1)
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.SliceOfN(item, 1, 4).Draw(t, "items")
		items, err := cmdline.Names.Split(cmdline.JoinList(want...))
		require.NoError(t, err)
		require.Equal(t, want, items)
	})
}

func TestAShellReadsAPrintedCommandExactly(t *testing.T) {
	words := []string{"", "a b", "it's", `"$HOME"`, "*", "~", "a\nb", "`id`", `\`, "margin%", "#", "é", "{a,b}", "a;b"}
	out, err := exec.Command("sh", "-c", `printf '%s|' `+cmdline.Join(words...)).Output()
	require.NoError(t, err)
	require.Equal(t, strings.Join(words, "|")+"|", string(out))
	require.Equal(t, "tidemark log repair /data/t-0 --abort=1,2", cmdline.Join("tidemark", "log", "repair", "/data/t-0", "--abort=1,2"))
}
