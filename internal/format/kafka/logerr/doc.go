// Package logerr defines the errors that kafkalog shares with its internal packages. kafkalog exports them as aliases.
package logerr
