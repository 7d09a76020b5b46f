package conclavepb

import "strconv"

// Text describes whom or what a limit is for. Names come from outside, so they are quoted.
func (s *LimitSubject) Text() string {
	switch of := s.GetOf().(type) {
	case *LimitSubject_User:
		return "user " + strconv.Quote(of.User)
	case *LimitSubject_Role:
		return "each user with the role " + strconv.Quote(of.Role)
	case *LimitSubject_Prefix:
		if len(of.Prefix) == 0 {
			return "all keys"
		}
		return "prefix " + strconv.Quote(string(of.Prefix))
	}
	return "nobody"
}
