// Command aware moves itself to the given nodes, and prints where it is.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"mosix/self"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	where := func() {
		node, home, err := self.Where(ctx)
		fmt.Println(node, home, err)
	}
	where()
	left := make(chan string)
	go func() {
		node, err := self.Moved(ctx, "n1")
		left <- fmt.Sprint(node, " ", err)
	}()
	for i, to := range os.Args[1:] {
		err := self.Move(ctx, to)
		fmt.Println("to", to, err == nil, errors.Is(err, self.ErrStays), errors.Is(err, self.ErrNoAgent))
		if i == 0 {
			fmt.Println("moved to", <-left)
		}
		where()
	}
	fmt.Println("stay", self.Stay(ctx))
	fmt.Println("go", self.Go(ctx))
}
