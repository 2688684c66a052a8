package main

import (
	"log"
	"strings"
	"time"

	latchd "example.com/latchd"
)

func init() {
	modes, draining = parseModes, (*latchd.Grant).Draining
	further = func(grant *latchd.Grant) (words []any) {
		for _, part := range grant.Parts()[1:] {
			words = append(words, part.Name, part.Slot, part.Token)
		}
		return words
	}
}

func parseModes(words []string) (options []latchd.Option) {
	for _, word := range words {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "shared":
			options = append(options, latchd.Shared())
		case "priority":
			options = append(options, latchd.Priority(number(value)))
		case "preempt":
			options = append(options, latchd.Preempt(time.Duration(number(value))*time.Millisecond))
		case "also":
			options = append(options, latchd.Also(value))
		default:
			log.Fatalf("the option %q is not known", word)
		}
	}
	return options
}
