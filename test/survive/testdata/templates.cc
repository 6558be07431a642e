// Keeps a compiler busy: COUNT sets of containers and algorithms, each for a type of its own.
#include <algorithm>
#include <map>
#include <string>
#include <vector>

template <int N> struct Item {
	std::string name;
	bool operator<(const Item &other) const { return name < other.name; }
};

template <int N> size_t count(const std::vector<std::string> &names) {
	std::vector<Item<N>> items;
	std::map<Item<N>, int> seen;
	for (auto &name : names) items.push_back({name});
	std::stable_sort(items.begin(), items.end());
	for (auto &item : items) seen[item] += N;
	if constexpr (N > 1) return seen.size() + count<N - 1>(names);
	return seen.size();
}

size_t all(const std::vector<std::string> &names) { return count<COUNT>(names); }
