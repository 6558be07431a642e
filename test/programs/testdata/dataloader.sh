# needs: torchrun
exec "$(dirname "$(command -v torchrun)")/python" -c '
import torch
class Data(torch.utils.data.Dataset):
    def __len__(self): return 10**6
    def __getitem__(self, i): return torch.full((1000,), sum(range(10**6)))
for _ in torch.utils.data.DataLoader(Data(), num_workers=1): pass'
