package config

import "testing"

func TestStatic_describesOnlyAHostWithoutAName(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*Config)
		want   string // the name after WithDefaults; empty if the list supplies it
	}{
		"no name":        {func(*Config) {}, ""},
		"name":           {func(c *Config) { c.Name = "m1" }, "m1"},
		"entry default":  {func(c *Config) { c.InitialCluster += ",default=https://192.0.2.3:2380" }, DefaultName},
		"only loopback":  {func(c *Config) { c.InitialCluster = "m1=https://127.0.0.1:2380" }, DefaultName},
		"no built-in CA": {func(c *Config) { c.ClusterSecretFile = "" }, DefaultName},
		"adoption":       {func(c *Config) { c.AdoptCA = true }, DefaultName},
		"join token":     {func(c *Config) { c.JoinTokenFile = "token" }, ""},
		"join token and discovery URL": {func(c *Config) {
			c.JoinTokenFile, c.InitialCluster, c.Discovery = "token", "", "https://discovery.example.com/token"
		}, ""},
	} {
		c := NewConfig()
		c.DataDir = t.TempDir()
		c.ClusterSecretFile = "cluster.secret"
		c.InitialCluster = "m1=https://192.0.2.1:2380,m2=https://192.0.2.2:2380"
		tt.change(&c)

		full := c.WithDefaults()
		listensOnLocalhost := len(full.ListenClientURLs) == 1 && IsLocal(full.ListenClientURLs[0])
		if full.Name != tt.want || listensOnLocalhost != (tt.want != "") {
			t.Errorf("%s: the name is %q, and the client listeners are %q", name, full.Name, full.ListenClientURLs)
		}
	}
}
