// Package render formats output: tables, JSON, numbers and progress bars.
package render
