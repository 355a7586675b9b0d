module barnabas/barnabastest

go 1.22
