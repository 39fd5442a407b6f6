// The baseline of bench_vectors.py, which compiles it for this processor and loads it with ctypes.
#include <hnswlib/hnswlib.h>

using Graph = hnswlib::HierarchicalNSW<float>;

// The graph lasts as long as the process.
extern "C" Graph *build(const float *vectors, int count, int dim, int m, int ef) {
    auto graph = new Graph(new hnswlib::L2Space(dim), count, m, ef);
    for (int i = 0; i < count; i++)
        graph->addPoint(vectors + (size_t)i * dim, i);
    return graph;
}

extern "C" void search(Graph *graph, const float *targets, int count, int dim, int ef, int k, int *out) {
    graph->setEf(ef);
    for (int i = 0; i < count; i++)
        for (auto found = graph->searchKnn(targets + (size_t)i * dim, k); !found.empty(); found.pop())
            *out++ = (int)found.top().second;
}
