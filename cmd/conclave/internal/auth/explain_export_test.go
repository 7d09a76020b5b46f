package auth

// Requirements lets a test compare the table with the commands, whose package imports this one.
var Requirements = requirements
