// A worker that reads the overviews, so that the page need not parse and sort thousands of processes.
// It gets the text of the search, and sends the answers. null means that the agent is silent.

import { answers } from "./answers.js";

let overview;
let search = "";

const source = new EventSource("events");
source.onerror = () => postMessage(null);
source.onmessage = ({ data }) => postMessage(answers((overview = JSON.parse(data)), search));
onmessage = ({ data }) => {
  search = data;
  if (overview) postMessage(answers(overview, search));
};
