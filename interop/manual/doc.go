// Package manual runs the examples of the manual's pages against a new server each, and compares what they print with what the
// pages show. With -update it writes the output into the pages instead. Package docsteps says how examples are marked.
package manual
