package main

import (
	"encoding/xml"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAChartIsWellFormedAndToScale(t *testing.T) {
	var got struct {
		Title string `xml:"title"`
		Rects []struct {
			Width string `xml:"width,attr"`
		} `xml:"rect"`
	}
	require.NoError(t, xml.Unmarshal([]byte(chart{"a < b", []bar{{"g", "x & y", 1}, {"g", "z", 4}}}.svg()), &got))
	require.Equal(t, "a < b", got.Title)
	require.Equal(t, []string{"95.0", "380.0"}, []string{got.Rects[1].Width, got.Rects[2].Width})
}

func TestAStallDoesNotSlowTheOpenLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent []int
		require.NoError(t, openLoop(t.Context(), time.Now(), 2000, 42, func(from, to int) error {
			sent = append(sent, to-from)
			return pause(t.Context(), 10*time.Millisecond)
		}))
		require.Equal(t, []int{2, 20, 20}, sent)
	})
}
