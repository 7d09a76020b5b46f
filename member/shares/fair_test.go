package shares

import "fmt"

func user(n int) Caller { return Caller{Name: fmt.Sprint("u", n)} }

func flowOf(n int) Flow { return Flow{Caller: user(n)} }
