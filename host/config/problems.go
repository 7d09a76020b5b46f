package config

import "errors"

// problemList is the error of a check that has found independent problems, which Problems lists one by one.
type problemList []error

func (l problemList) Error() string { return errors.Join(l...).Error() }

// combineErrors combines the results of independent checks. It returns nil if all are nil.
func combineErrors(results ...error) error {
	if list := flatten(results...); len(list) > 0 {
		return list
	}
	return nil
}

func flatten(results ...error) (list problemList) {
	for _, err := range results {
		if inner, ok := errors.AsType[problemList](err); ok {
			list = append(list, inner...)
		} else if err != nil {
			list = append(list, err)
		}
	}
	return list
}
