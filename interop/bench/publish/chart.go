package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// chart is a horizontal bar chart on a linear scale from 0.
type chart struct {
	title string
	bars  []bar // those of a group are adjacent
}

type bar struct {
	group, label string
	value        float64
}

func (c chart) svg() string {
	const width, labels, longest, line = 760, 300, 380, 24
	largest := math.SmallestNonzeroFloat64
	for _, b := range c.bars {
		largest = max(largest, b.value)
	}
	var body strings.Builder
	y, group := 28, ""
	text := func(x float64, style, s string) {
		fmt.Fprintf(&body, `<text x="%.0f" y="%d" %s>%s</text>`+"\n", x, y, style, html.EscapeString(strings.ReplaceAll(s, "`", "")))
	}
	text(16, `font-size="15" font-weight="bold"`, c.title)
	y += 6
	for _, b := range c.bars {
		if b.group != group {
			y, group = y+line+4, b.group
			text(16, `font-weight="bold"`, group)
		}
		y += line
		colour, length, value := "#9aa5b1", b.value/largest*longest, number(b.value)
		if strings.HasPrefix(b.label, "Tidemark") {
			colour = "#0b7285"
		}
		text(labels-8, `text-anchor="end"`, b.label)
		fmt.Fprintf(&body, `<rect x="%d" y="%d" width="%.1f" height="18" fill="%s"/>`+"\n", labels, y-14, length, colour)
		text(labels+length+6, "", value)
	}
	return document(width, y+line, c.title, body.String())
}

// document puts the elements of a chart on a white background. Its sizes are in pixels.
func document(width, height int, title, elements string) string {
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img" `+
		`font-family="sans-serif" font-size="13" fill="#1f2933">`+"\n<title>%s</title>\n"+
		`<rect width="100%%" height="100%%" rx="6" fill="#fff"/>`+"\n%s</svg>\n", width, height, html.EscapeString(title), elements)
}
