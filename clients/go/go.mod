module barnabas.test/barnabastest

go 1.27
