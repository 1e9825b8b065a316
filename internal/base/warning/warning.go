// Package warning carries sentences about a result to the caller who gets that result.
//
// A listener puts a [List] into the context of a call, and sends what it has collected in its own protocol. Any code below it calls
// [Add], with text that this caller may see.
package warning

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"unicode"
)

// These bound what a call collects, since some protocols send it in headers.
const (
	maxWarnings = 8
	maxBytes    = 600
)

const omitted = "further warnings were left out"

// List has the distinct warnings of one call. It is safe for concurrent use.
type List struct {
	mu    sync.Mutex
	texts []string
	taken int
}

type key struct{}

// Collect returns a context whose warnings go to a new list.
func Collect(ctx context.Context) (context.Context, *List) {
	l := &List{}
	return context.WithValue(ctx, key{}, l), l
}

// Ignore returns a context whose warnings are dropped.
func Ignore(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, nil) }

// Add gives the caller a warning, unless the context has no list. The text is made one line of valid UTF-8, and cut if it is long.
func Add(ctx context.Context, format string, args ...any) {
	l, ok := ctx.Value(key{}).(*List)
	if !ok {
		return
	}
	text := Line(fmt.Sprintf(format, args...))
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.texts) >= maxWarnings && !slices.Contains(l.texts, text) {
		text = omitted
	}
	if !slices.Contains(l.texts, text) {
		l.texts = append(l.texts, text)
	}
}

// AddAll is [Add] for each of some texts.
func AddAll(ctx context.Context, texts []string) {
	for _, text := range texts {
		Add(ctx, "%s", text)
	}
}

// Line returns a text as [Add] keeps it.
func Line(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
	if len(text) > maxBytes {
		return strings.ToValidUTF8(text[:maxBytes-len("...")], "") + "..."
	}
	return text
}

// Take returns the warnings that no earlier call has returned, in the order in which they were added.
func (l *List) Take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	texts := slices.Clone(l.texts[l.taken:])
	l.taken = len(l.texts)
	return texts
}
