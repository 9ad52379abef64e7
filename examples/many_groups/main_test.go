package main

func Example() {
	main()
	// Output:
	// to: 1, in group 4
	// be: 1, in group 13
	// or: 1, in group 7
	// not: 1, in group 5
	// to: 2, in group 4
	// be: 2, in group 13
}
