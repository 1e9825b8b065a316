// Package cmdline reads the lists that people type or paste as the values of flags, and writes commands for them to paste.
package cmdline

import "strings"

const unquotedInShell = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.,=/:@+"

// Quote returns text that a POSIX shell reads as exactly this one word.
func Quote(word string) string {
	if word != "" && word[0] != '=' && strings.Trim(word, unquotedInShell) == "" { // zsh expands =name
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// Join returns a command line that a POSIX shell reads as exactly these words. The value of a list flag needs [JoinList] first.
func Join(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = Quote(word)
	}
	return strings.Join(quoted, " ")
}

// JoinList returns the value of a flag that [Names] splits into exactly these items.
func JoinList(items ...string) string {
	quoted := make([]string, len(items))
	for i, item := range items {
		quoted[i] = item
		opens := strings.IndexAny(item, quotes+brackets) == 0
		if item == "" || item != trim(item) || opens || strings.ContainsAny(item, Names.separators+`"`) {
			quoted[i] = QuoteItem(item)
		}
	}
	return strings.Join(quoted, ",")
}

// QuoteItem puts an item of a list in double quotes, as CSV does.
func QuoteItem(item string) string { return `"` + strings.ReplaceAll(item, `"`, `""`) + `"` }
