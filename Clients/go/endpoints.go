package latchd

import (
	"encoding/binary"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
)

const localEndpoints = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"

// findEndpoints returns the given addresses, else those in the certificate's directory, else those
// of this machine.
func findEndpoints(given, directory string) ([]string, error) {
	if given != "" || directory == "" {
		return parseEndpoints(either(given, localEndpoints))
	}
	path := filepath.Join(directory, "endpoints")
	if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) {
		return parseEndpoints(localEndpoints)
	}
	addresses, err := readEndpoints(path)
	if err != nil {
		return nil, newError(ErrInvalid, "", "%q cannot be used: %s", path, strings.TrimPrefix(err.Error(), "latchd: "))
	}
	return addresses, nil
}

func readEndpoints(path string) ([]string, error) {
	if facts, err := os.Stat(path); err == nil && (!facts.Mode().IsRegular() || facts.Size() > 64<<10) {
		return nil, errors.New("it is no plain file of at most 64 KiB")
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text := strings.TrimPrefix(string(data), "\ufeff")
	for mark, order := range map[string]binary.ByteOrder{"\xff\xfe": binary.LittleEndian, "\xfe\xff": binary.BigEndian} {
		if strings.HasPrefix(text, mark) && len(data)%2 == 0 {
			var units []uint16
			for i := 2; i < len(data); i += 2 {
				units = append(units, order.Uint16(data[i:]))
			}
			text = string(utf16.Decode(units))
		}
	}
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
	for i := range lines {
		lines[i], _, _ = strings.Cut(lines[i], "#")
	}
	return parseEndpoints(strings.Join(lines, " "))
}

// parseEndpoints reads a list as latchctl does.
func parseEndpoints(list string) ([]string, error) {
	var addresses []string
	seen := map[string]bool{}
	for _, text := range strings.FieldsFunc(list, func(r rune) bool {
		return unicode.IsSpace(r) || strings.ContainsRune(`,;"'`, r)
	}) {
		address := parseEndpoint(text)
		if address == "" {
			return nil, newError(ErrInvalid, "", "the endpoint %q is not host:port or [ipv6]:port", text)
		}
		if !seen[address] {
			seen[address] = true
			addresses = append(addresses, address)
		}
	}
	if len(addresses) == 0 {
		return nil, newError(ErrInvalid, "", "the list of endpoints %q has no address", list)
	}
	return addresses, nil
}

// parseEndpoint returns the one spelling of an address, or "" if it is malformed.
func parseEndpoint(text string) string {
	text = strings.ToLower(text)
	for _, scheme := range []string{"http://", "https://", "grpc://", "tcp://", "dns:///"} {
		if strings.HasPrefix(text, scheme) {
			text = strings.TrimSuffix(text[len(scheme):], "/")
		}
	}
	host, digits, err := net.SplitHostPort(text)
	port, portErr := strconv.ParseUint(digits, 10, 16)
	if err != nil || portErr != nil || port == 0 || host == "" {
		return ""
	}
	if ip := net.ParseIP(host); ip != nil {
		host = ip.String()
	} else if strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789-._") != "" {
		return ""
	}
	return net.JoinHostPort(host, strconv.FormatUint(port, 10))
}
