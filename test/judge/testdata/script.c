// Reads the script from standard input.
#include "player.h"

enum { MOST_LINES = 2000 };
struct line script[MOST_LINES];
int lines;

#define C(name) {#name, name}
static const struct { const char *name; long value; } constants[] = {
	C(O_RDONLY), C(O_WRONLY), C(O_RDWR), C(O_CREAT), C(O_EXCL), C(O_TRUNC), C(O_APPEND), C(O_NONBLOCK),
	C(O_NOFOLLOW), C(O_CLOEXEC), C(SEEK_SET), C(SEEK_CUR), C(SEEK_END), C(F_RDLCK), C(F_WRLCK), C(F_UNLCK),
	C(PROT_READ), C(PROT_WRITE), C(MAP_SHARED), C(MAP_PRIVATE), C(UTIME_NOW), C(UTIME_OMIT), C(R_OK), C(W_OK),
	C(X_OK), C(RENAME_NOREPLACE), C(RENAME_EXCHANGE), C(AT_SYMLINK_NOFOLLOW), C(IN_ACCESS), C(IN_MODIFY),
	C(IN_ATTRIB), C(IN_OPEN), C(IN_CLOSE), C(IN_CLOSE_WRITE), C(IN_MOVE), C(IN_CREATE), C(IN_DELETE),
	C(IN_ALL_EVENTS), C(SIGKILL), C(SIGTERM), C(SIGINT), C(SIGUSR1), C(SIGUSR2),
	{"pipe", PIPE}, {"stream", STREAM}, {"dgram", DGRAM},
};

// value returns the number of a word such as 0644, O_RDWR|O_CREAT, f2, p1 or size=100.
static long value(const char *word) {
	long v = 0;
	if (strchr(word, '=')) word = strchr(word, '=') + 1;
	for (size_t size; *word; word += size + (word[size] == '|')) {
		size = strcspn(word, "|");
		v |= strtol(word + (strchr("fmp", *word) != NULL), NULL, 0);
		for (size_t i = 0; i < sizeof constants / sizeof *constants; i++)
			if (strlen(constants[i].name) == size && !strncmp(word, constants[i].name, size)) v |= constants[i].value;
	}
	return v;
}

void read_script(void) {
	char text[256];
	while (fgets(text, sizeof text, stdin)) {
		if (lines == MOST_LINES - 1) die("the script is too long");
		struct line *l = &script[lines++];
		text[strcspn(text, "\n")] = 0;
		l->is_call = text[0] == ' ';
		l->text = strdup(text + strspn(text, " "));
		for (int i = 0; i < WORDS; i++) {
			char *word = strtok(i ? NULL : text, " ");
			l->word[i] = strdup(word ? word : "");
			l->n[i] = value(l->word[i]);
		}
	}
}

int is(const struct line *l, int word, const char *text) { return !strcmp(l->word[word], text); }
