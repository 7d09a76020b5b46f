package config

// WithReread returns c with a function that reads its sources again, such as the configuration file. Any user may see
// the function's error.
func WithReread(c Config, reread func() (Config, error)) Config {
	c.reread = reread
	return c
}

// AtNextStart returns the settings that a start would read now. They are c, unless WithReread has been used.
func AtNextStart(c Config) (Config, error) {
	if c.reread == nil {
		return c, nil
	}
	return c.reread()
}
