// Command go-gzip compresses standard input with the encoder that a container tool uses for layers.
//
//	go-gzip docker|crane|buildah
package main

import (
	"bufio"
	"compress/gzip"
	"errors"
	"io"
	"log"
	"os"

	"github.com/klauspost/pgzip"
)

func encoder(tool string, output io.Writer) (io.WriteCloser, error) {
	switch tool {
	case "docker":
		return gzip.NewWriter(output), nil
	case "crane":
		return gzip.NewWriterLevel(output, gzip.BestSpeed)
	case "buildah":
		return pgzip.NewWriter(output), nil
	}
	return nil, errors.New("usage: go-gzip docker|crane|buildah")
}

func main() {
	output := bufio.NewWriter(os.Stdout)
	writer, err := encoder(os.Args[len(os.Args)-1], output)
	if err != nil {
		log.Fatal(err)
	}
	_, err = io.Copy(writer, os.Stdin)
	if err = errors.Join(err, writer.Close(), output.Flush()); err != nil {
		log.Fatal(err)
	}
}
