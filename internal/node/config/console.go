package config

import "github.com/tidemark-io/tidemark/internal/base/cmdline"

func consoleKeys() []key {
	return []key{
		disablingKey("console", func(s *Server) *bool { return &s.Console.Disabled },
			"Serve the web console on http-listen: on loopback, to users who log in, and at console-hosts."),
		listKey("console-hosts", func(s *Server) *[]string { return &s.Console.Hosts }, itemsIn(cmdline.Words), ",",
			"Host names, separated by commas, at which anyone may use the console without a login."),
		listKey("http-origins", func(s *Server) *[]string { return &s.HTTPOrigins }, itemsIn(cmdline.Words), ",",
			"Origins such as https://shop.example.com, separated by commas, whose pages may send events and read tables over HTTP."),
	}
}
