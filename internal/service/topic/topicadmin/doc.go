// Package topicadmin creates, grows, configures and deletes topics.
package topicadmin
