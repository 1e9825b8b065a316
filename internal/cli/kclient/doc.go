// Package kclient is the commands' Kafka client: connection flags, offsets, a bounded reader, settings, and errors in plain words.
package kclient
