package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// timeline is a line chart on a logarithmic scale, over phases of equal width.
type timeline struct {
	title  string
	phases []string
	lines  []series
}

// series has values at even distances, from the first phase's beginning to the last one's end.
type series struct {
	label  string
	values []float64
}

func (t *timeline) svg() string {
	const width, left, right, top, bottom, legendLine = 760, 56, 744, 64, 304, 20
	colours := []string{"#0b7285", "#e8590c", "#5f3dc4", "#9aa5b1"}
	largest := 10.0
	for _, s := range t.lines {
		for _, value := range s.values {
			largest = max(largest, value)
		}
	}
	decades := math.Ceil(math.Log10(largest))
	yOf := func(value float64) float64 { return bottom - math.Log10(max(value, 1))/decades*(bottom-top) }

	var body strings.Builder
	text := func(x, y float64, style, s string) {
		fmt.Fprintf(&body, `<text x="%.0f" y="%.0f" %s>%s</text>`+"\n", x, y, style, html.EscapeString(s))
	}
	rule := func(x1, y1, x2, y2 float64) {
		fmt.Fprintf(&body, `<line x1="%.0f" y1="%.0f" x2="%.0f" y2="%.0f" stroke="#d9dee3"/>`+"\n", x1, y1, x2, y2)
	}
	text(16, 28, `font-size="15" font-weight="bold"`, t.title)
	for decade := range int(decades) + 1 {
		value := math.Pow10(decade)
		rule(left, yOf(value), right, yOf(value))
		text(left-6, yOf(value)+4, `text-anchor="end"`, fmt.Sprint(value))
	}
	phaseWidth := float64(right-left) / float64(len(t.phases))
	for i, phase := range t.phases {
		x := left + float64(i)*phaseWidth
		rule(x, top, x, bottom)
		text(x+phaseWidth/2, top-8, `text-anchor="middle"`, phase)
	}
	for i, s := range t.lines {
		var points []string
		for j, value := range s.values {
			x := left + (float64(j)+0.5)/float64(len(s.values))*(right-left)
			points = append(points, fmt.Sprintf("%.1f,%.1f", x, yOf(value)))
		}
		colour := colours[i%len(colours)]
		fmt.Fprintf(&body, `<polyline points="%s" fill="none" stroke="%s" stroke-width="1.5"/>`+"\n", strings.Join(points, " "), colour)
		text(left, float64(bottom+(i+1)*legendLine+4), `fill="`+colour+`"`, "— "+s.label)
	}
	return document(width, bottom+(len(t.lines)+1)*legendLine, t.title, body.String())
}
