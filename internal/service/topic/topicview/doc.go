// Package topicview presents the topics of the metadata log with their settings resolved.
package topicview
