module barnabas/tests/interop/registry

go 1.25.0

require github.com/twmb/franz-go/pkg/sr v1.7.0
