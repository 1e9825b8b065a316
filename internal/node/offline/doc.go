// Package offline holds the tools that work while the server is stopped: inspect, restore and recover.
package offline
