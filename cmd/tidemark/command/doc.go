// Package command is the tidemark command line: the command tree, exit codes, and the commands that run a server. The other
// commands are in internal/cli, one package per family.
//
// Commands read and write only the [Streams] they are given, so tests run them against buffers. Output for people goes to
// a terminal as aligned tables and progress bars, and into a pipe without the bars; with --output json it is one JSON
// document, or one a line where the output has no end.
package command
