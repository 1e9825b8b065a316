// Package logtest has the test fixtures that kafkalog shares with its internal packages.
package logtest
