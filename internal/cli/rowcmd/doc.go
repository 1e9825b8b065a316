// Package rowcmd implements the commands that move rows in and out of tables: write, read, get and delete.
package rowcmd
